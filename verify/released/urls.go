package released

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// Accepted reports whether the command accepts all the store URLs. It does not connect.
func Accepted(binary string, urls ...string) (bool, error) {
	cmd := exec.Command(binary, "config", "show", "--json")
	cmd.Env = []string{"REDLATCH_URL=" + strings.Join(urls, " ")}
	out, err := cmd.Output()
	if err != nil {
		return false, fmt.Errorf("config show for %q: %w", urls, err)
	}
	var doc struct{ Values []struct{ Key, Value string } }
	if err := json.Unmarshal(out, &doc); err != nil {
		return false, err
	}
	for _, v := range doc.Values {
		if v.Key == "store" {
			return v.Value != "(not a store's URL)", nil
		}
	}
	return false, fmt.Errorf("config show has no store in %s", out)
}

var (
	schemeIn    = regexp.MustCompile(`\b[a-z][a-z+-]*:`)
	parameterIn = regexp.MustCompile(`(?m)^ +([a-z_]+)=(\w+)`)

	// values maps the placeholders in the help to examples. Other values are used literally.
	values = map[string]string{"N": "1", "DUR": "5s", "FILE": "/f", "NAME": "X", "TEXT": "{name}"}

	// bases are the URLs with which every parameter in the help is tried.
	bases = []string{
		"redis://h?", "rediss://h?", "rediss://h?tls_key=/k&", "rediss://h?tls_cert=/c&",
		"redis+sentinel://h?master=m&", "redis+sentinel://h?", "redlock://h:1,h:2,h:3?",
		"etcd://h?", "etcd://u@h?", "etcds://h?", "etcds://h?tls_key=/k&", "etcds://h?tls_cert=/c&",
		"zk://h?", "zk://u@h?", "zks://h?", "zks://h?tls_key=/k&", "zks://h?tls_cert=/c&",
		"file:/dir?",
	}

	// postgresParameters are listed explicitly because 4f52051 accepts any parameter in a
	// PostgreSQL URL, including those that it ignores.
	postgresParameters = []string{
		"username=X", "password_file=/f", "password_env=X", "ttl=5s", "sslmode=verify-full", "sslrootcert=/f",
		"sslcert=/c&sslkey=/k", "target_session_attrs=read-write", "search_path=jobs", "connect_timeout=5",
		"application_name=X", "options=-c%20search_path%3Djobs", "pool_max_conns=2", "connection_limit=5", "pgbouncer=true", "pool_size=5",
	}

	// mysqlURLs are the dialects and parameters of applications, which the help does not list.
	mysqlURLs = []string{
		"mariadb://u:p@h/db", "mysql2://u:p@h/db?pool=5&encoding=utf8mb4", "mysql+pymysql://u:p@h/db?charset=utf8mb4",
		"mysqlgis://u@h/db", "mysql-connector://u@h/db", "prometheus_mysql://u@h/db", "jdbc:mysql://h:3306/db?user=u&password=p&useSSL=true",
		"jdbc:mariadb://h/db", "u:p@tcp(h:3306)/db?parseTime=true", "u@unix(/s.sock)/db", "mysql://u:p@tcp(h)/db",
		"mysql://u@h/db?ssl-mode=DISABLED", "mysql://u@h/db?ssl-mode=VERIFY_IDENTITY&ssl-ca=/f", "mysql://u@h/db?tls=true",
		"mysql://u@h/db?password_file=/f", "mysql://u@h/db?password_env=X", "mysql://u@h/db?ttl=5s",
		"mysql://u@h/db?connection_limit=5", "mysql://u@h/db?connection_limit=0", "mysql://u@h/db?pool_size=5", "mysql://u@h/db?serverVersion=8.0",
	}
)

// URLs returns an example of each URL form and parameter that the help lists and the command
// accepts.
func URLs(binary string) ([]string, error) {
	help, err := exec.Command(binary, "help", "store").Output()
	if err != nil {
		return nil, fmt.Errorf("help store: %w", err)
	}
	tries := slices.Clone(mysqlURLs)
	schemes := slices.DeleteFunc(schemeIn.FindAllString(string(help), -1), func(s string) bool { return s == "env:" }) // it names a variable
	slices.Sort(schemes)
	for _, scheme := range slices.Compact(schemes) {
		for _, form := range []string{"//h", "//u:p@h:1/1", "//h:1,h:2,h:3", "//h:1,h:2/service/1", "///s.sock", "/dir", ""} {
			tries = append(tries, scheme+form)
		}
	}
	for _, p := range parameterIn.FindAllStringSubmatch(string(help), -1) {
		value := p[2]
		if example, ok := values[value]; ok {
			value = example
		}
		for _, base := range bases {
			tries = append(tries, base+p[1]+"="+value)
		}
	}
	for _, p := range postgresParameters {
		tries = append(tries, "postgres://h/db?"+p)
	}
	var taken []string
	for _, url := range tries {
		ok, err := Accepted(binary, url)
		if err != nil {
			return nil, err
		}
		if ok {
			taken = append(taken, url)
		}
	}
	return taken, nil
}
