package scaffold

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// prepareFramework adapts the row to the project, before its artifact is configured.
func (p *project) prepareFramework() error {
	row := p.framework
	isConfigured := func(name string) bool { return p.dependsOn(name) && strings.Contains(p.readNodeConfig(), name) }
	if i := slices.IndexFunc(row.foreign, isConfigured); i >= 0 && !p.ownImage && !slices.ContainsFunc(row.adapters, isConfigured) {
		return fmt.Errorf("the %s project is built for another host by %s; configure %s instead", row.name, row.foreign[i], row.adapters[0])
	}
	if row.prepare == nil {
		return nil
	}
	return row.prepare(p)
}

func (p *project) readNodeConfig() string {
	return p.readCode("vite.config.*", "astro.config.*", "next.config.*", "vue.config.*", "svelte.config.*", "react-router.config.*")
}

var (
	nitroPreset  = regexp.MustCompile(`\bpreset *: *["']((?:cloudflare|vercel|netlify|aws|azure|firebase|deno)[\w-]*)`)
	svelteOutput = regexp.MustCompile(`\b(?:out|pages) *: *["']([\w./-]+)["']`)
)

func (p *project) prepareNuxt() error {
	if preset := firstGroup(nitroPreset, p.readCode("nuxt.config.*")); preset != "" && !p.ownImage {
		return fmt.Errorf("the Nuxt project is built for another host by the preset %s; remove it from nuxt.config", preset)
	}
	return nil
}

func (p *project) prepareSvelteKit() error {
	config := p.readNodeConfig()
	if out := firstGroup(svelteOutput, config); out != "" {
		p.framework.start = "node " + out + "/index.js"
	}
	if strings.Contains(config, "@sveltejs/adapter-auto") && !p.ownImage {
		p.buildArgs["GCP_BUILDPACKS"] = "1"
		p.addWarning("GCP_BUILDPACKS makes adapter-auto download and use adapter-node; to lock its version, configure @sveltejs/adapter-node")
	}
	return nil
}

// RailsKeyVariable holds the key of a Rails application's encrypted credentials.
const RailsKeyVariable = "RAILS_MASTER_KEY"

var railsOldDatabase = regexp.MustCompile(`database: *db/production\.sqlite3`)

func (p *project) prepareRails() error {
	row, database := &p.framework, p.readFileStart("config/database.yml")
	switch credentials := p.glob("config/credentials/production.yml.enc", "config/credentials.yml.enc"); {
	case credentials == nil:
	case p.options.Variables[RailsKeyVariable] != "":
		if !strings.Contains(credentials[0], "production") { // only the general file always has the secret key
			row.secrets = nil
		}
	default:
		p.addDecision("%s cannot be read without its key; if the application needs it, add %s to the variables", credentials[0], RailsKeyVariable)
	}
	if database == "" {
		row.migration = ""
	}
	if railsOldDatabase.MatchString(database) { // a volume at db/ would hide new migrations
		row.sqlite = variables{"DATABASE_URL": "sqlite3:" + dataDirectory + "/production.sqlite3"}
	}
	if strings.Contains(database, "path/to/persistent/storage") && !railsLocation.MatchString(p.railsProductionDatabases()) && p.serverDatabase() == "" {
		row.env["DATABASE_URL"] = "sqlite3:storage/production.sqlite3" // Rails 7.2 leaves the choice to the operator
	}
	storesUploads := strings.Contains(p.readCode("config/storage.yml"), "Disk") && !remoteStorage.MatchString(p.readCode("config/environments/production.rb"))
	if !p.dependsOn("sqlite3") && !storesUploads {
		row.data = nil
	}
	if p.dependsOn("solid-queue") && len(p.otherContainers()) == 0 {
		row.env["SOLID_QUEUE_IN_PUMA"] = "true"
	}
	return nil
}

var (
	railsProduction = regexp.MustCompile(`(?m)^production:.*\n((?:[ \r].*\n|\n)*)`)
	railsLocation   = regexp.MustCompile(`\b(database|url):`)
	railsServer     = regexp.MustCompile(`\b(host|url):|sqlite`)
	railsDatabase   = regexp.MustCompile(`(?m)^  ([a-z][a-z0-9_]*):.*\n((?:   .*\n|\r?\n)*)`)
)

func (p *project) railsProductionDatabases() string {
	return firstGroup(railsProduction, p.readCode("config/database.yml"))
}

// railsDatabaseVariables returns the variables of the further databases in config/database.yml, such as Rails 8's cache, queue and cable.
func (p *project) railsDatabaseVariables() map[string]variables {
	all := map[string]variables{"postgresql": {}, "mysql": {}}
	for _, m := range railsDatabase.FindAllStringSubmatch(p.railsProductionDatabases(), -1) {
		name, settings := m[1], m[2]
		variable := strings.ToUpper(name) + "_DATABASE_URL"
		if name == "primary" || !strings.Contains(settings, "migrations_paths") || (railsServer.MatchString(settings) && !strings.Contains(settings, variable)) {
			continue
		}
		for provision, env := range all {
			env[variable] = "${provision." + provision + "." + name + ".url}"
		}
	}
	return all
}

func (p *project) prepareLaravel() error {
	if p.glob("app/Jobs/*") != nil && len(p.otherContainers()) == 0 {
		p.addDecision("nothing runs the queued jobs; add a Procfile with the line: worker: php artisan queue:work")
	}
	return nil
}

func (p *project) preparePhoenix() error {
	if p.hasFile("rel/overlays/bin/migrate") && p.processes[releaseProcess].command == "" { // mix phx.gen.release writes it with the Dockerfile
		p.processes[releaseProcess] = process{command: "bin/migrate", file: "rel/overlays"}
	}
	return nil
}

var (
	// literalSecretKey matches an assignment of a string, also as a keyword argument or in a dictionary.
	literalSecretKey = regexp.MustCompile(`(\bSECRET_KEY["']?\]?|\.secret_key) *[=:] *b?["']`)
	readsSecretKey   = regexp.MustCompile(`(environ\[|\()\s*["']SECRET_KEY["']`)
)

func (p *project) prepareFlask() error {
	source := p.concatenateSourceFiles(buildrules.Python)
	if literalSecretKey.MatchString(source) && !readsSecretKey.MatchString(source) {
		p.addDecision(`the source has a fixed secret key, and Flask does not read the variable SECRET_KEY; set app.secret_key = os.environ["SECRET_KEY"]`)
	}
	if target, _ := p.findPythonApplication(); target != "" && !p.ownImage {
		p.framework.env["FLASK_APP"] = target
	}
	return nil
}

// asyncpgVariables returns the URL for SQLAlchemy with asyncpg, which needs the driver's name and rejects sslmode.
func (p *project) asyncpgVariables() map[string]variables {
	if !p.dependsOn("asyncpg") || !p.dependsOn("sqlalchemy", "sqlmodel") || p.dependsOn("psycopg", "psycopg2", "psycopg2-binary") {
		return nil
	}
	url := strings.ReplaceAll("postgresql+asyncpg://{user}:{password}@{host}:{port}/{database}", "{", "${provision.postgresql.")
	return map[string]variables{"postgresql": {"DATABASE_URL": url}}
}
