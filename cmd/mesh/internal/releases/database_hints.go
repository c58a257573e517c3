package releases

import (
	"regexp"
	"slices"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
)

// databaseErrors matches what applications print when they expect more of a provided database. Their output has no typed form.
var databaseErrors = []struct {
	output *regexp.Regexp
	hint   string
}{
	{regexp.MustCompile(`pg_hba\.conf rejects connection`),
		"PostgreSQL requires TLS: enable it in the driver, or allow plaintext with " + hint.Apply("postgres") + " --set tls=on"},
	{regexp.MustCompile(`unexpected keyword argument 'sslmode'`), "asyncpg needs a URL without a query: use ${provision.postgresql.bare-url} in module.json"},
	{regexp.MustCompile(`permission denied to create database`),
		`declare further databases in module.json, as in "requires": [{"name": "postgresql", "databases": ["queue"]}]`},
	{regexp.MustCompile(`NOPERM.*config\|set`),
		`Redis denies CONFIG SET; declare notifications in module.json, as in "requires": [{"name": "redis", "keyspace-events": "Egx"}]`},
}

// DatabaseHints returns the remedies for the database errors in an application's output.
func DatabaseHints(outputs ...string) (hints []string) {
	for _, known := range databaseErrors {
		if slices.ContainsFunc(outputs, known.output.MatchString) {
			hints = append(hints, known.hint)
		}
	}
	return hints
}

func failedOutputs(release api.Release) (outputs []string) {
	for _, step := range release.Steps {
		outputs = append(outputs, step.Fault.Output, step.Message)
	}
	return outputs
}
