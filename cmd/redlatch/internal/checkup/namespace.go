package checkup

import "regexp"

// namespaceMistakes match the text that remains if an environment file or a template is not
// interpreted as its author expected. Every command rejects comments and shell variables.
var namespaceMistakes = []struct {
	pattern *regexp.Regexp
	problem string
}{
	{regexp.MustCompile(`^\s|\s$`), "begins or ends with a space"},
	{regexp.MustCompile(`^(".*"|'.*')$`), "includes its quotes"},
	{regexp.MustCompile(`\{\{.*\}\}`), "seems to include a variable that was not expanded"},
}

// Namespace returns a warning if a valid namespace is probably not the intended one.
func Namespace(namespace string) []Finding {
	const fix = "if that is a mistake, stop the jobs and correct it for all clients; locks, pauses and records of completed jobs stay in the old namespace"
	for _, mistake := range namespaceMistakes {
		if mistake.pattern.MatchString(namespace) {
			return []Finding{named("namespace", warn(fix, "%q %s: only clients with exactly this namespace share its locks", namespace, mistake.problem))}
		}
	}
	return nil
}
