package scaffold

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/schema"
)

// configureRuntime gives a configured artifact the variables, data, databases and processes of its framework and declarations.
func (p *project) configureRuntime() error {
	if p.Static || p.framework.port != 0 {
		p.Framework = p.framework.name
	}
	p.readEnvExamples()
	p.enableBuildVariables()
	p.flagMissingArgs()
	if p.Static {
		if names := slices.Sorted(maps.Keys(p.processes)); len(names) > 0 {
			return fmt.Errorf("%s: a static site cannot run the process %s; remove it, or add a Dockerfile", p.processes[names[0]].file, names[0])
		}
		p.flagBasePath()
		return nil
	}
	if p.ownImage {
		if err := p.reconcileProcessesWithImage(); err != nil {
			return err
		}
	}
	p.container.Init = p.artifact.Language == buildrules.Node                            // as PID 1, Node ignores SIGTERM unless the application handles it
	if p.artifact.Language == buildrules.Node && p.options.Variables["NODE_ENV"] != "" { // so that a developer's value is not stored
		setEnv(&p.container, "NODE_ENV", "production")
	}
	maps.DeleteFunc(p.framework.env, p.dockerfileSetsOtherValue)
	p.setVariables(p.framework.env)
	p.setVariables(p.platform.env)
	if module := p.framework.env["DJANGO_SETTINGS_MODULE"]; module != "" { // it imports the declared one
		setEnv(&p.container, "DJANGO_SETTINGS_MODULE", module)
	}
	p.generateSecrets(p.framework.secrets)
	p.generateSecrets(p.platform.secrets)
	for _, dir := range slices.Concat(p.platform.volumes, p.framework.data) {
		if !path.IsAbs(dir) {
			dir = path.Join(p.workingDir, dir)
		}
		if path.IsAbs(dir) {
			p.mountVolume(dir)
		} else {
			p.addDecision("%s has no WORKDIR, so %s gets no volume; add a WORKDIR to it", p.From, dir)
		}
	}
	p.moveMigrationOutOfBuild()
	p.configureDatabases()
	p.configureValidatedVariables()
	p.addDatabasePlaceholders()
	p.configureMigration()
	p.configureHealthPath()
	p.flagUnmetNeeds()
	p.followProcfile()
	return p.addProcesses()
}

// dockerfileSetsOtherValue reports whether a variable would override one that the project's Dockerfile declares.
func (p *project) dockerfileSetsOtherValue(name, value string) bool {
	declared := p.image.Env[name]
	return p.ownImage && declared != "" && declared != value
}

func setEnv(r *schema.Resource, name, value string) {
	if r.Env == nil {
		r.Env = variables{}
	}
	r.Env[name] = value
}

// setVariables skips PORT, and the variables that are only right behind a route if there is none.
func (p *project) setVariables(all variables) {
	for name, value := range all {
		needsRoute := strings.Contains(value, "${route.") || strings.Contains(name, "FORWARD")
		if name != "PORT" && (!needsRoute || len(p.container.Routes) > 0) {
			setEnv(&p.container, name, value)
		}
	}
}

// generateSecrets has the mesh generate the variables that the user has not given, or has only copied from an example.
func (p *project) generateSecrets(formats variables) {
	examples := p.exampleValues()
	for _, variable := range slices.Sorted(maps.Keys(formats)) {
		given := p.options.Variables[variable]
		if p.container.Env[variable] != "" || (given != "" && !slices.Contains(examples[variable], given)) {
			continue
		}
		if p.Module.OwnSecrets == nil {
			p.Module.OwnSecrets = map[string]schema.OwnSecret{}
		}
		name := strings.Trim(volumeUnsafe.ReplaceAllString(strings.ToLower(variable), "-"), "-")
		p.Module.OwnSecrets[name] = schema.OwnSecret{Shared: true, Format: formats[variable]}
		setEnv(&p.container, variable, "${secret."+name+"}")
		reason := ""
		if given != "" {
			reason = ", because the env example publishes the given value"
		}
		p.addWarning("%s is generated, as the secret %s%s", variable, name, reason)
	}
}

func (p *project) configureHealthPath() {
	health, route := p.container.Health, p.framework.health
	switch {
	case health == nil || health.Path == "":
	case strings.HasPrefix(p.platform.healthPath, "/"):
		health.Path, health.Status = schema.Escape(p.platform.healthPath), nil
	case route.path != "" && strings.Contains(p.readCode(route.file), route.text):
		health.Path, health.Status = route.path, nil
	}
}

var (
	prismaProvider = regexp.MustCompile(`provider *= *"(postgresql|mysql|sqlite)"`)
	// remoteHost matches a host name or URL with a domain, unlike localhost and the name of a Compose service.
	remoteHost       = regexp.MustCompile(`^([\w+]+://(.*@)?)?[\w-]+(\.[\w-]+)+(:\d+)?([/?]|$)`)
	databaseVariable = regexp.MustCompile(`(DATABASE|DB|^PG|POSTGRES(QL)?|MYSQL)_?(URL|URI|HOST)$`)
	migrates         = regexp.MustCompile(`\b(migrate|migrations?:(run|up)|db:prepare|db (upgrade|push)|alembic upgrade)\b`)
)

// namesOwnServer reports whether the given variables lead to a server on another machine.
func (p *project) namesOwnServer(provision string) bool {
	for name, value := range p.options.Variables {
		isRelevant := databaseVariable.MatchString(name)
		if provision == "redis" {
			isRelevant = strings.HasPrefix(name, "REDIS_")
		}
		if isRelevant && remoteHost.MatchString(value) && !strings.Contains(value, "127.0.0.1") && !strings.Contains(name+value, "sqlite") {
			return true
		}
	}
	return false
}

// declaredDatabases returns the kinds of SQL database that the project can use.
func (p *project) declaredDatabases() []string {
	laravel := variables{"pgsql": "postgresql", "mysql": "mysql", "mariadb": "mysql"}[p.options.Variables["DB_CONNECTION"]]
	if kind := cmp.Or(firstGroup(prismaProvider, p.readCode("prisma/*.prisma", "*/prisma/*.prisma")), laravel); kind != "" {
		return []string{kind}
	}
	return slices.DeleteFunc([]string{"postgresql", "mysql", "sqlite"}, func(kind string) bool { return !p.dependsOn(drivers[kind]...) })
}

// serverDatabase returns the SQL server that the user or the project asks for, or the only one that its migrations can run on.
func (p *project) serverDatabase() string {
	kinds := slices.Concat(p.options.Databases, p.platform.databases)
	if declared := p.declaredDatabases(); len(declared) == 1 && p.migrationCommand()+p.processes[releaseProcess].command != "" {
		kinds = append(kinds, declared[0])
	}
	return cmp.Or(slices.DeleteFunc(kinds, func(kind string) bool { return kind == "redis" || kind == "sqlite" })...)
}

func (p *project) configureDatabases() {
	chosen, declared, sqlite := p.serverDatabase(), p.declaredDatabases(), p.framework.sqlite
	p.Databases = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(append([]string{chosen}, p.platform.databases...)))), func(kind string) bool {
		return kind == "" || p.namesOwnServer(kind) || slices.Contains(p.options.Databases, kind)
	})
	if p.dependsOn("prisma") && slices.Equal(declared, []string{"sqlite"}) && !strings.Contains(p.readCode("prisma/*.prisma"), `"file:`) {
		sqlite = variables{"DATABASE_URL": "file:" + dataDirectory + "/app.db"}
	}
	switch {
	case chosen != "":
		if slices.Contains(p.Databases, chosen) {
			p.addDecision("the project gets a new, empty %s database; for an existing one, add DATABASE_URL to the variables", chosen)
		}
		if p.framework.migration != "" && p.framework.databases == nil && !slices.Contains(declared, chosen) {
			p.addDecision("the project declares no driver for %s; add one to its dependencies", chosen)
		}
	case p.namesOwnServer(""):
	case sqlite != nil && (!p.ownImage || p.rowApplies):
		p.setVariables(sqlite)
		p.mountVolume(dataDirectory)
		p.addWarning("its SQLite database is in %s, and starts empty", dataDirectory)
	case len(declared) > 0 && declared[0] != "sqlite":
		p.Suggested = append(p.Suggested, declared[0])
	case len(p.container.Mounts) == 0 && p.usesSQLite():
		p.mountSQLiteVolume()
	case p.migrationCommand() != "" && (p.framework.library || len(p.container.Mounts) == 0):
		p.addDecision("the project has migrations, but no database server; provide one, or check that its SQLite file is in a volume")
	}
	hasRedis := p.namesOwnServer("redis") || slices.Contains(slices.Concat(p.Databases, p.options.Databases), "redis") ||
		strings.Contains(p.readCode("Procfile"), "redis-server")
	switch {
	case hasRedis, !p.dependsOn(drivers["redis"]...):
	case len(p.otherContainers()) > 0: // the workers' queue
		p.Databases = append(p.Databases, "redis")
	default:
		p.Suggested = append(p.Suggested, "redis")
	}
}

func (p *project) migrationCommand() string {
	for _, tool := range migrators {
		if p.dependsOn(tool.dependency) && p.glob(tool.file, "*/"+tool.file, "*/*/"+tool.file, "*/*/*/"+tool.file) != nil {
			return tool.command
		}
	}
	return p.framework.migration
}

// configureMigration adds a release process, unless the project migrates in its own way.
func (p *project) configureMigration() {
	command, pkg := p.migrationCommand(), p.readNodePackage()
	atStart := migrates.FindString(p.withScripts(p.startCommand))
	switch {
	case p.processes[releaseProcess].command != "":
	case atStart != "":
		p.addWarning("the start command seems to run %q, so there is no release job", atStart)
	case command == "":
		if p.artifact.Language == buildrules.Node && slices.ContainsFunc(slices.Collect(maps.Keys(pkg.Scripts)), migrates.MatchString) {
			p.addDecision("package.json has a migration script, which nothing runs; name it in a Procfile's release line")
		}
	case p.ownImage && !p.rowApplies: // which may lack the tool
		p.addDecision("%s does not seem to migrate the database; if it should, add a Procfile with the line: release: %s", p.From, command)
	default:
		p.processes[releaseProcess] = process{command: command}
	}
}
