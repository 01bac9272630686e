package storeurl

import (
	"strings"
	"testing"
)

func TestPostgresParametersAreHonored(t *testing.T) {
	for query, want := range map[string]string{
		"options=-csearch_path=jobs":                              "options=-csearch_path%3Djobs",
		"options=-c+search_path%3Dj+-c+timezone%3D+2":             "options=-c%20search_path%3Dj%20-c%20timezone%3D%2B2",
		"default_query_exec_mode=simple_protocol":                 "statement_cache_capacity=0",
		"statement_cache_capacity=0":                              "statement_cache_capacity=0",
		"statement_cache_capacity=9":                              "",
		"statement_cache_capacity=0&default_query_exec_mode=exec": "statement_cache_capacity=0",
		"default_query_exec_mode=cache_statement":                 "",
		"passfile=a+b":                          "passfile=a%2Bb",
		"sslMode=verify-full":                   "sslmode=verify-full",
		"sslmode=verify-full&ssl=true":          "sslmode=verify-full",
		"sslmode=disable&sslmode=require":       "sslmode=require",
		"ssl":                                   "sslmode=require",
		"requiressl=1":                          "sslmode=require",
		"sslmode=require&sslaccept=strict":      "sslmode=verify-full",
		"tls_ca=ca":                             "sslmode=verify-full&sslrootcert=ca",
		"tls_ca=ca&sslmode=verify-ca":           "sslmode=verify-ca&sslrootcert=ca",
		"tls_cert=c&tls_key=k&skip_verify=true": "sslcert=c&sslkey=k&sslmode=require",
		"serverVersion=16&charset=utf8&pool=5":  "",
		"database=d&gssencmode=disable":         "",
	} {
		u, err := Parse("postgres://h/d?" + query)
		if _, got, _ := strings.Cut(u.Database, "?"); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", query, got, err, want)
		}
	}
}

func TestUnsupportedParametersAreRejectedByName(t *testing.T) {
	urls := []string{"etcd://h?protocol=https", "redis://h?sslProvider=Sw0rd", "redis-sentinel://h/1?sentinelMasterId=m"}
	for query := range strings.FieldsSeq(`pool_ssl=Sw0rd role=Sw0rd hostaddr=Sw0rd database=Sw0rd socket=Sw0rd prefix=Sw0rd password=Sw0rd
		sslcrl=Sw0rd sslfactory=Sw0rd requirepeer=Sw0rd gssencmode=require ssl_min_protocol_version=TLSv1.3 sslmod=require
		user=other host=a&host=b tls_ca=ca&sslmode=disable tls_ca=a&sslrootcert=b skip_verify=true&sslmode=verify-full
		schema=a&search_path=b currentSchema=a&searchPath=b options=%zz`) {
		urls = append(urls, "postgres://app@h/d?"+query)
	}
	for _, raw := range urls {
		_, query, _ := strings.Cut(raw, "?")
		name, _, _ := strings.Cut(query, "=")
		if _, err := Parse(raw); err == nil || !strings.Contains(err.Error(), " "+name) || strings.Contains(err.Error(), "Sw0rd") {
			t.Errorf("Parse(%q) = %v, want an error that names %s and omits its value", raw, err, name)
		}
	}
}

// Earlier releases accepted these URLs, and connected to the same database as the application.
func TestApplicationURLsStayAccepted(t *testing.T) {
	for source, queries := range map[string]string{
		"libpq": `keepalives_idle=30 load_balance_hosts=random gsslib=gssapi gssdelegation=0 replication=false sslcrl= hostaddr=127.0.0.1
			ssl_max_protocol_version=TLSv1.3 service=app work_mem=64MB client_min_messages=warning default_transaction_isolation=serializable`,
		"JDBC": `ApplicationName=100% assumeMinServerVersion=9.0 autosave=conservative loggerLevel=OFF tcpNoDelay=true readOnly=false
			preparedStatementCacheSizeMiB=5 cancelSignalTimeout=5 sslResponseTimeout=5 useSSL=false serverTimezone=UTC gssEncMode=DISABLE
			ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory ssl=true&sslmode=disable ssl=false&sslmode=require`,
		"Prisma":     `schema=public&socket_timeout=5 sslmode=disable&sslaccept=strict single_use_connections=true`,
		"Rails":      `min_messages=warning statement_limit=200 insert_returning=false template=template0 variables[statement_timeout]=5s`,
		"Django":     `CONN_MAX_AGE=60 atomic_requests=true autocommit=true server_side_binding=true isolation_level=2`,
		"SQLAlchemy": `pool_use_lifo=true echo=true executemany_mode=values max_cached_statement_lifetime=0`,
		"Npgsql": `Maximum%20Pool%20Size=5 Command+Timeout=5 NoResetOnClose=true Multiplexing=true IncludeErrorDetail=true Enlist=false
			SslMode=Require&TrustServerCertificate=true`,
		"node":      `allowExitOnIdle=true maxUses=100 fetch_types=false rejectUnauthorized=false`,
		"providers": `supa=base-pooler.x options=endpoint%3Dep sslrootcert=system statusColor=F8F8F8&env=production&tLSMode=0`,
	} {
		for query := range strings.FieldsSeq(queries) {
			if _, err := Parse("postgres://127.0.0.1:5432/d?" + query); err != nil {
				t.Errorf("%s: %s: %v", source, query, err)
			}
		}
	}
}
