package scaffold

import (
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/langversion"
)

type variables = map[string]string

// framework describes how the applications of one framework run. What a project declares takes precedence over every field.
type framework struct {
	name, language string
	dependencies   []string // any of which identifies the framework
	files          []string // patterns that identify it where no manifest does

	port      int    // 0 if the framework has no server, so that the row applies only to a static site
	library   bool   // the project's own code chooses where it listens and stores its data
	start     string // $PORT stands for the port
	migration string
	data      []string  // directories, relative to the working directory
	secrets   variables // the format of each generated variable
	env       variables
	sqlite    variables            // set, with a volume at dataDirectory, unless there is a database server
	databases map[string]variables // by provision, in addition to its usual variables
	health    healthRoute

	exampleHasDefaults bool // its .env.example lists optional variables

	adapters []string // the packages that build for a Node server or a static site
	foreign  []string // those that build for another host

	dockerfile   func(*project) ([]string, error) // nil for a bundle, or if the project needs its own
	prepare      func(*project) error             // adapts the project's copy of the row
	prepareImage func(*project, Storage)          // adapts it to the project's own Dockerfile, once that is parsed

	readDatabases func(*project) map[string]variables // replaces databases if they depend on the project
}

// healthRoute is a path that exists if a file of the project contains a text.
type healthRoute struct{ path, file, text string }

const (
	dataDirectory = "/data"
	routeURL      = "${route.url}"
	routeHost     = "${route.host}"
)

// frameworks returns the table. The first matching row applies, so a framework comes before those that it builds on.
// Each row has a fixture in builder/inspect/testdata/frameworks, and a line in docs/guides/frameworks.md.
func frameworks() []framework {
	return []framework{
		{
			name: "Rails", language: langversion.Ruby, dependencies: []string{"rails", "railties"}, files: []string{"bin/rails"},
			port: 3000, migration: "bundle exec rails db:prepare", data: []string{"storage"}, secrets: variables{"SECRET_KEY_BASE": "hex:128"},
			env:    variables{"RAILS_ENV": "production", "RAILS_LOG_TO_STDOUT": "1", "RAILS_SERVE_STATIC_FILES": "1"},
			health: healthRoute{"/up", "config/routes.rb", `"up" => "rails/health`}, dockerfile: (*project).rubyInstructions, prepare: (*project).prepareRails,
			readDatabases: (*project).railsDatabaseVariables,
		},
		{
			name: "Laravel", language: langversion.PHP, dependencies: []string{"laravel/framework"}, exampleHasDefaults: true,
			port: 8080, migration: "php artisan migrate --force", data: []string{"storage/app"}, secrets: variables{"APP_KEY": "alphanumeric:32"},
			env:    variables{"APP_ENV": "production", "APP_DEBUG": "false", "APP_URL": routeURL, "LOG_CHANNEL": "stderr"},
			sqlite: variables{"DB_CONNECTION": "sqlite", "DB_DATABASE": dataDirectory + "/database.sqlite"},
			databases: map[string]variables{
				"postgresql": {"DB_CONNECTION": "pgsql", "DB_URL": "${provision.postgresql.url}"},
				"mysql":      {"DB_CONNECTION": "mysql", "DB_URL": "${provision.mysql.url}"},
			},
			health: healthRoute{"/up", "bootstrap/app.php", "health: '/up'"}, dockerfile: (*project).laravelInstructions, prepare: (*project).prepareLaravel,
		},
		{
			name: "Phoenix", language: elixir, dependencies: []string{"phoenix"}, port: 4000, secrets: variables{"SECRET_KEY_BASE": "hex:128"},
			env: variables{"PHX_HOST": routeHost, "PHX_SERVER": "true"}, prepare: (*project).preparePhoenix,
		},
		{
			name: "Spring Boot", language: java, dependencies: []string{"org.springframework.boot"}, port: 8080,
			env:       variables{"SERVER_FORWARD_HEADERS_STRATEGY": "native"},
			databases: map[string]variables{"postgresql": jdbcVariables("postgresql"), "mysql": jdbcVariables("mysql")},
		},
		{
			name: "ASP.NET Core", language: dotnet, dependencies: []string{"microsoft.net.sdk.web"}, port: 8080,
			env: variables{"ASPNETCORE_FORWARDEDHEADERS_ENABLED": "true"},
		},
		{
			name: "Django", language: buildrules.Python, dependencies: []string{"django", "wagtail"},
			port: 8000, migration: "python3 manage.py migrate --noinput", secrets: variables{"SECRET_KEY": "hex:64", "DJANGO_SECRET_KEY": "hex:64"},
			sqlite: variables{"MESH_DATA": dataDirectory}, prepare: (*project).prepareDjango, prepareImage: (*project).prepareDjangoImage,
		},
		{
			name: "FastAPI", language: buildrules.Python, dependencies: []string{"fastapi"}, port: defaultPort, library: true,
			env: variables{"FORWARDED_ALLOW_IPS": "*"}, readDatabases: (*project).asyncpgVariables,
		},
		{
			name: "Flask", language: buildrules.Python, dependencies: []string{"flask", "flask-sqlalchemy"}, port: defaultPort, library: true,
			secrets: variables{"SECRET_KEY": "hex:64"}, env: variables{"FORWARDED_ALLOW_IPS": "*", "FLASK_DEBUG": "0"}, prepare: (*project).prepareFlask,
			databases: map[string]variables{"redis": {"RQ_REDIS_URL": "${provision.redis.url}"}},
		},
		{
			name: "Hugo", language: langversion.Hugo, dependencies: []string{"hugo-extended", "hugo-bin"},
			files: []string{"hugo.toml", "hugo.y*ml", "hugo.json", "config/_default/*", "archetypes/*.md"}, port: 80, dockerfile: (*project).hugoInstructions,
		},
		{name: "NestJS", language: buildrules.Node, dependencies: []string{"@nestjs/core"}, port: 3000, library: true, start: "node dist/main"},
		{name: "Next.js", language: buildrules.Node, dependencies: []string{"next"}, port: 3000, start: "next start"},
		{
			name: "Nuxt", language: buildrules.Node, dependencies: []string{"nuxt"}, port: 3000, start: "node .output/server/index.mjs",
			env: variables{"HOST": "0.0.0.0"}, prepare: (*project).prepareNuxt,
		},
		{
			name: "SvelteKit", language: buildrules.Node, dependencies: []string{"@sveltejs/kit"}, port: 3000, start: "node build/index.js",
			adapters: []string{"@sveltejs/adapter-node", "@sveltejs/adapter-static", "@sveltejs/adapter-auto"},
			foreign:  []string{"@sveltejs/adapter-vercel", "@sveltejs/adapter-netlify", "@sveltejs/adapter-cloudflare"}, prepare: (*project).prepareSvelteKit,
		},
		{
			name: "Astro", language: buildrules.Node, dependencies: []string{"astro"}, port: 4321, start: "node dist/server/entry.mjs",
			env: variables{"HOST": "0.0.0.0"}, adapters: []string{"@astrojs/node"}, foreign: []string{"@astrojs/vercel", "@astrojs/netlify", "@astrojs/cloudflare"},
		},
		{
			name: "React Router", language: buildrules.Node, dependencies: []string{"@react-router/dev"}, port: 3000,
			start: "react-router-serve build/server/index.js", adapters: []string{"@react-router/serve"},
			foreign: []string{"@cloudflare/vite-plugin", "@netlify/vite-plugin-react-router", "@vercel/react-router"},
		},
		{name: "Remix", language: buildrules.Node, dependencies: []string{"@remix-run/node"}, port: 3000, start: "remix-serve build/server/index.js"},
		{name: "Vite", language: buildrules.Node, dependencies: []string{"vite"}},
		{name: "Bun", language: buildrules.Node, dependencies: []string{"elysia", "@types/bun", "bun-types"}, port: 3000, library: true},
	}
}

func jdbcVariables(provision string) variables {
	field := func(name string) string { return "${provision." + provision + "." + name + "}" }
	return variables{
		"SPRING_DATASOURCE_URL": field("jdbc-url"), "JDBC_DATABASE_URL": field("jdbc-url"),
		"SPRING_DATASOURCE_USERNAME": field("user"), "SPRING_DATASOURCE_PASSWORD": field("password"),
	}
}

// migrators lists the migration tools that are not part of a framework, with a file that shows that the project has migrations.
var migrators = []struct{ dependency, file, command string }{
	{"prisma", "prisma/migrations/*/migration.sql", "prisma migrate deploy"},
	{"drizzle-kit", "meta/_journal.json", "drizzle-kit migrate"},
	{"flask-migrate", "migrations/env.py", "flask db upgrade"},
	{"alembic", "alembic.ini", "alembic upgrade head"},
}

// drivers lists the dependencies that connect to each kind of database.
var drivers = map[string][]string{
	"postgresql": {
		"pg", "postgres", "psycopg", "psycopg2", "psycopg2-binary", "asyncpg", "postgrex", "github.com/lib/pq", "github.com/jackc/pgx", "gorm.io/driver/postgres",
	},
	"mysql":  {"mysql", "mysql2", "trilogy", "mysqlclient", "pymysql", "myxql", "github.com/go-sql-driver/mysql", "gorm.io/driver/mysql"},
	"redis":  {"redis", "ioredis", "bull", "bullmq", "sidekiq", "rq", "github.com/redis/go-redis", "github.com/go-redis/redis", "github.com/gomodule/redigo"},
	"sqlite": {"sqlite3", "better-sqlite3", "@libsql/client", "aiosqlite", "github.com/mattn/go-sqlite3", "modernc.org/sqlite", "gorm.io/driver/sqlite"},
}
