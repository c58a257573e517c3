package scaffold

import (
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// moveMigrationOutOfBuild makes a release job of the migration in a build script, because a build cannot reach the database.
func (p *project) moveMigrationOutOfBuild() {
	pkg := p.readNodePackage()
	switch _, migration := buildrules.CutMigration(pkg.Scripts); {
	case migration != "" && p.artifact.Language == buildrules.Node && p.processes[releaseProcess].command == "":
		p.artifact.SkipMigration, p.processes[releaseProcess] = true, process{command: migration, file: procfileName}
		p.addDecision(`a build cannot reach the database, so the release job runs this part of the script "build": %s`, migration)
	case migration != "", migrates.MatchString(pkg.script("build")):
		p.addDecision(`the script "build" migrates the database, which a build cannot reach; move that to a Procfile's release line`)
	}
}

var (
	// validatedVariable matches a variable's schema, with its continuation lines.
	validatedVariable = regexp.MustCompile(`(?m)^\s*([A-Z]\w*): *(z\b.*(?:\n\s*\..*)*)`)
	optionalSchema    = regexp.MustCompile(`\.(optional|default|nullish)\(`)
)

// configureValidatedVariables lets a build pass the check of @t3-oss/env, which requires the server's variables too.
func (p *project) configureValidatedVariables() {
	const file, skip = "[eE]nv.*[jt]s", "SKIP_ENV_VALIDATION"
	if !p.dependsOn("@t3-oss/env-nextjs", "@t3-oss/env-nuxt") || p.ownImage {
		return
	}
	text := p.readCode(file, "*/"+file, "src/*/"+file)
	schemas, isBundle := validatedVariable.FindAllStringSubmatch(text, -1), p.artifact.Language == buildrules.Node
	switch {
	case isBundle && strings.Contains(text, skip):
		p.buildArgs[skip] = "1"
		return
	case !isBundle, schemas == nil, !p.dependsOn("next"): // Nuxt would compile a placeholder into the server
		p.addDecision(`@t3-oss/env checks the server's variables during the build; list them under "build-variables" in module.json, or use skipValidation`)
		return
	}
	for _, m := range schemas {
		name := m[1]
		if optionalSchema.MatchString(m[2]) || name == "NODE_ENV" {
			continue
		}
		p.Required = append(p.Required, name)
		switch placeholder := p.buildPlaceholder(name); {
		case buildrules.IsPublicVariable(name), slices.Contains(p.Module.BuildVariables, name):
		case placeholder != "" && !strings.Contains(p.readNodeConfig(), name): // next.config can inline a variable
			p.buildArgs[name] = placeholder
		default:
			p.Module.BuildVariables = append(p.Module.BuildVariables, name)
		}
	}
	if names := p.Module.BuildVariables; len(names) > 0 {
		p.addDecision("@t3-oss/env requires these during the build, which gets them as secrets: %s", strings.Join(names, ", "))
	}
}

// databaseURL matches the variables in which a launch provides the URL of a SQL server.
var databaseURL = regexp.MustCompile(`^(DB|DATABASE|POSTGRES(QL)?|MYSQL)_UR[LI]$`)

// addDatabasePlaceholders serves the build of Next.js, which imports each page, and so the code that creates a database client.
func (p *project) addDatabasePlaceholders() {
	if p.artifact.Language != buildrules.Node || !p.dependsOn("next") {
		return
	}
	for _, name := range p.exampleVariables() {
		if !databaseURL.MatchString(name) || strings.Contains(p.readNodeConfig(), name) || slices.Contains(p.Module.BuildVariables, name) {
			continue
		}
		if kind := p.serverDatabase(); kind != "" {
			p.buildArgs[name] = kind + placeholderServer
		}
	}
}

const placeholderServer = "://build.invalid/0"

// buildPlaceholder returns a stand-in for a variable that the mesh provides only at run time, or "" for any other.
func (p *project) buildPlaceholder(name string) string {
	database := variables{"DATABASE_URL": p.serverDatabase(), "REDIS_URL": "redis"}[name]
	switch value := p.container.Env[name]; {
	case slices.Contains(slices.Concat(p.Databases, p.options.Databases), database):
		return database + placeholderServer
	case strings.Contains(value, "${"):
		return "placeholder-that-only-the-build-gets"
	default:
		return value
	}
}
