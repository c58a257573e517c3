package project

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestLaunchWithSetsTheDatabasesVariables(t *testing.T) {
	t.Parallel()
	const redis, mysql, postgresql = "${provision.redis.url}", "${provision.mysql.url}", "${provision.postgresql.url}"
	for launches, want := range map[string]map[string]string{
		"redis,mysql":      {"REDIS_URL": redis, "MYSQL_URL": mysql, "DATABASE_URL": mysql},
		"mysql,postgresql": {"MYSQL_URL": mysql, "DATABASE_URL": postgresql},
		"mysql postgresql": {"MYSQL_URL": mysql, "DATABASE_URL": mysql, "POSTGRESQL_URL": postgresql},
		"redis redis":      {"REDIS_URL": redis},
	} {
		p := &proposal{text: []byte(`{"name": "shop", "artifacts": {"app": {"kind": "upstream", "reference": "docker.io/library/app:1"}},
			"resources": [{"id": "app", "type": "container", "artifact": "app"}]}`)}
		for with := range strings.FieldsSeq(launches) {
			if err := p.applyFlags(Options{LaunchOptions: schema.LaunchOptions{With: strings.Split(with, ",")}}); err != nil {
				t.Fatal(err)
			}
		}
		if got := p.Module.Resources[0].Env; !maps.Equal(got, want) {
			t.Errorf("--with %s: env = %v, want %v", launches, got, want)
		}
	}
}

func TestWithFillsTheVariablesThatAProjectExpects(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir()}
	o.LaunchOptions = schema.LaunchOptions{With: []string{"redis", "postgresql"}, Variables: map[string]string{
		"DB_HOST": "localhost", "DB_NAME": "dev", "DB_POOL": "5", "REDIS_DB": "0", "SMTP_HOST": "localhost",
	}}
	if err := os.WriteFile(filepath.Join(o.Dir, ".env.example"), []byte("PGPASSWORD=\nREDIS_PORT=6379\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	module := &schema.Module{Resources: []schema.Resource{{Type: schema.TypeContainer}}}
	new(proposal).addDatabases(module, o)
	want := map[string]string{
		"DATABASE_URL": "${provision.postgresql.url}", "DB_HOST": "${provision.postgresql.host}", "DB_NAME": "${provision.postgresql.database}",
		"PGPASSWORD": "${provision.postgresql.password}", "REDIS_URL": "${provision.redis.url}", "REDIS_PORT": "${provision.redis.port}",
	}
	if got := module.Resources[0].Env; !maps.Equal(got, want) {
		t.Errorf("env = %v, want %v", got, want)
	}
}

func TestWithDeclaresAFrameworksExtraDatabasesAndNamesMariaDB(t *testing.T) {
	t.Parallel()
	p, module := new(proposal), &schema.Module{Resources: []schema.Resource{{Type: schema.TypeContainer}}}
	p.databaseEnv = map[string]map[string]string{"mysql": {"QUEUE_URL": "${provision.mysql.queue.url}", "CACHE": "${provision.mysql.cache.database}"}}
	p.addDatabase(module, "mysql", nil)
	if got := strings.Join(module.Requires[0].ExtraDatabases(), ","); got != "cache,queue" {
		t.Errorf("extra databases = %s, want cache,queue", got)
	}
	if len(p.Decisions) != 1 || !strings.Contains(p.Decisions[0], "MariaDB 11.8") {
		t.Errorf("decisions = %q, want one that names the server", p.Decisions)
	}
}
