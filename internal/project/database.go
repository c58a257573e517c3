package project

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/schema"
)

// databaseVariables lists, for each value of --with, the variables that get its URL, unless the mesh already provides them.
var databaseVariables = map[string][]string{
	"postgresql": {"DATABASE_URL"}, "mysql": {"MYSQL_URL", "DATABASE_URL"}, "redis": {"REDIS_URL"},
}

// databasePrefixes matches, for each value of --with, the start of the variables in which projects expect the parts of a login.
var databasePrefixes = map[string]*regexp.Regexp{
	"postgresql": regexp.MustCompile(`^(DB_?|DATABASE_|PG_?|POSTGRES(QL)?_)`),
	"mysql":      regexp.MustCompile(`^(DB_?|DATABASE_|MYSQL_|MARIADB_)`),
	"redis":      regexp.MustCompile(`^REDIS_`),
}

// loginFields maps the rest of such a variable's name to a field of the provision.
var loginFields = map[string]string{
	"HOST": "host", "HOSTNAME": "host", "PORT": "port", "USER": "user", "USERNAME": "user", "PASS": "password", "PASSWORD": "password",
	"NAME": "database", "DB": "database", "DATABASE": "database", "URL": "url", "URI": "url",
}

// addDatabases makes a module require the provisions of --with. PostgreSQL is first, so that it gets the general names.
func (p *proposal) addDatabases(module *schema.Module, o Options) {
	for _, provision := range []string{"postgresql", "mysql", "redis"} {
		isRequired := slices.ContainsFunc(module.Requires, func(r schema.Requirement) bool { return r.Name == provision })
		if slices.Contains(o.With, provision) && !isRequired {
			p.addDatabase(module, provision, append(expectedVariables(o), p.expected...))
		}
	}
}

// expectedVariables returns the names in a project's env file and its examples.
func expectedVariables(o Options) []string {
	names := slices.Collect(maps.Keys(o.Variables))
	for _, file := range []string{".env", ".env.example", ".env.sample"} {
		text, _ := buildrules.ReadFile(filepath.Join(o.Dir, file)) // an example need not exist
		names = slices.AppendSeq(names, maps.Keys(composefile.ParseEnvExample(string(text))))
	}
	return names
}

func (p *proposal) addDatabase(module *schema.Module, provision string, expected []string) {
	module.Requires = append(module.Requires, schema.Requirement{Name: provision})
	fields := map[string]string{} // by variable
	for _, name := range expected {
		if prefix := databasePrefixes[provision].FindString(name); prefix != "" && loginFields[name[len(prefix):]] != "" {
			fields[name] = loginFields[name[len(prefix):]]
		}
	}
	if provision == "redis" { // REDIS_DB is a number
		maps.DeleteFunc(fields, func(_, field string) bool { return field == "database" })
	}
	for _, name := range databaseVariables[provision] {
		fields[name] = "url"
	}
	maps.DeleteFunc(fields, func(name, _ string) bool {
		return slices.ContainsFunc(module.Resources, func(r schema.Resource) bool { return r.TakesFromMesh(name) })
	})
	if !slices.Contains(slices.Collect(maps.Values(fields)), "url") {
		fields[strings.ToUpper(provision)+"_URL"] = "url"
	}
	for name, field := range fields {
		setEnvEverywhere(module, name, schema.Reference{Kind: schema.RefProvision, Name: provision, Field: field}.String())
	}
	if fields["DATABASE_URL"] != "" || provision == "redis" { // a second SQL database must not replace the first
		for name, value := range p.databaseEnv[provision] {
			setEnvEverywhere(module, name, value)
		}
		module.Requires[len(module.Requires)-1].Databases = referencedExtras(p.databaseEnv[provision])
		maps.Copy(fields, p.databaseEnv[provision])
	}
	p.Notes = append(p.Notes, fmt.Sprintf("its %s database is in %s", provision, strings.Join(slices.Sorted(maps.Keys(fields)), ", ")))
	if provision == "mysql" {
		p.addDecision("mysql is MariaDB 11.8 (10.11 if installed from Debian 12), which lacks MySQL 8's ->> operator and LATERAL joins; " +
			"10.11 also lacks the utf8mb4_0900 collations")
	}
}

// referencedExtras returns the extra databases that variables refer to, or nil.
func referencedExtras(env map[string]string) *[]string {
	extras := map[string]bool{}
	for _, value := range env {
		references, _ := schema.References(value) // the module is validated afterwards
		for _, r := range references {
			if extra := r.ExtraDatabase(); extra != "" {
				extras[extra] = true
			}
		}
	}
	if len(extras) == 0 {
		return nil
	}
	return new(slices.Sorted(maps.Keys(extras)))
}
