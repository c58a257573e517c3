package inspect_test

import (
	"testing"

	"github.com/mesh-control/mesh/internal/project/scaffold"
)

const (
	goMod    = "module example.org/reader/v2\n"
	goServer = "package main\nfunc main() { http.ListenAndServe(\":9000\", nil) }\n"
)

type draftCases map[string]struct {
	files files
	want  string // see assertDraft
}

func (cases draftCases) run(t *testing.T, options scaffold.Options) {
	t.Helper()
	options.Routes = true
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			assertDraft(t, c.files, options, c.want+` !"ports" !networks !node.address`)
		})
	}
}

func nodeServer(source string) files {
	return files{"package.json": `{"scripts": {"start": "node serve.js"}}`, "serve.js": source}
}

func TestDraftRoutesOnlyTheWebPort(t *testing.T) {
	t.Parallel()
	draftCases{
		"several ports": {files{"Dockerfile": "FROM a\nEXPOSE 22 53/udp 9100 3000\n"}, `"routes":[{"port":3000}] "path":"/" 22/tcp 53/udp 9100/tcp`},
		"database":      {files{"Dockerfile": "FROM a\nEXPOSE 5432\n"}, "!routes !health 5432/tcp"},
		"HEALTHCHECK":   {files{"Dockerfile": "FROM a\nEXPOSE 81\nHEALTHCHECK CMD true\n"}, `[{"port":81}] !health`},
		"port in CMD":   {files{"Dockerfile": "FROM a\nCMD [\"app\", \"--port\", \"7000\"]\n"}, `[{"port":7000}]`},
		"port in ENV":   {files{"Dockerfile": "FROM a\nENV PORT 7001\n"}, `[{"port":7001}]`},
		"image reads PORT": {files{"Dockerfile": "FROM a\nEXPOSE 4000\n", "package.json": "{}", "a.js": "app.listen(process.env.PORT)"},
			`[{"port":4000}] "PORT":"4000"`},
		"loopback":   {nodeServer(`app.listen(3000, "127.0.0.1")`), `[{"port":3000}] 0.0.0.0:3000`},
		"TCP server": {files{"go.mod": goMod, "a.go": "package main\nfunc main() { net.Listen(\"tcp\", \":8080\") }"}, "!routes 8080/tcp"},
		"gRPC": {files{"go.mod": goMod, "a.go": "package main\nfunc main() { grpc.NewServer().Serve(net.Listen(\"tcp\", \":9090\")) }"},
			`{"port":9090,"protocol":"h2c"} !health`},
		"worker":       {nodeServer("poll()"), "!routes !health --port"},
		"unknown port": {nodeServer(`require("express")().listen(config.port)`), `[{"port":8080}] assumed`},
	}.run(t, scaffold.Options{})
	const given = `[{"host":"a.example.org","port":7000}] `
	draftCases{
		"given for an image": {files{"Dockerfile": "FROM a\nEXPOSE 80\n"}, given + `"PORT":"7000"`},
		"given for Flask":    {files{"requirements.txt": "gunicorn\n", "app.py": "app = Flask(__name__)\n"}, given + `0.0.0.0:$PORT "PORT":"7000"`},
		"given for a site":   {files{"index.html": ""}, given + `"PORT":"7000"`},
	}.run(t, scaffold.Options{Port: 7000, Host: "a.example.org"})
}

func TestDraftKeepsData(t *testing.T) {
	t.Parallel()
	draftCases{
		"VOLUME": {files{"Dockerfile": "FROM a\nVOLUME /old\nFROM b AS base\nENV D=/srv/data\nVOLUME $D /tmp\nFROM base\nVOLUME [\"/var/data\"]\n"},
			`{"volume":"data","target":"/srv/data"} {"volume":"data_2","target":"/var/data"} !/tmp !/old`},
		"VOLUME with the program": {files{"Dockerfile": "FROM a\nWORKDIR /app\nCOPY . .\nVOLUME /app\n"}, "!mounts hide"},
		"SQLite":                  {files{"app.py": "import sqlite3\nsqlite3.connect('db/app.sqlite3')"}, `"mounts":[{"volume":"data","target":"/data"}]`},
		"paths in the source":     {nodeServer(`sqlite.open("./data/app.db"); process.env.DATA_DIR || "/srv"`), "!mounts"},
	}.run(t, scaffold.Options{})
}

func TestDraftRecognisesStaticSites(t *testing.T) {
	t.Parallel()
	const site = `"language":"static" [{"port":8080}] `
	const vite, next = `{"scripts": {"build": "vite build"}}`, `{"scripts": {"build": "next build", "start": "next start"}}`
	draftCases{
		"pages":           {files{"index.html": "", "resize.py": ""}, site + `"health":{"path":"/"} "read-only":true`},
		"pages in public": {files{"public/index.html": "", "package.json": "{}"}, site + `"path":"public"`},
		"Vite":            {files{"package.json": vite, "index.html": ""}, site + "!fallback !output"},
		"Vite with a router": {files{"index.html": "", "vite.config.ts": `build: { outDir: "www" }`,
			"package.json": `{"scripts": {"build": "tsc && vite build"}, "dependencies": {"vue-router": "4"}}`}, site + `"output":"www","fallback":"index.html"`},
		"Vite with a server": {files{"package.json": vite, "index.html": "", "server.js": ""}, `"language":"node"`},
		"webpack before a server": {files{"package.json": `{"scripts": {"build": "webpack", "start": "webpack && node api.js"}}`, "index.html": ""},
			`"language":"node"`},
		"Astro":             {files{"package.json": `{"scripts": {"build": "astro build", "start": "npm run dev", "dev": "astro dev"}}`}, site},
		"Next.js export":    {files{"package.json": next, "next.config.mjs": "export default { output: 'export' }"}, site},
		"Next.js server":    {files{"package.json": next, "next.config.mjs": "// output: 'export'"}, `"language":"node"`},
		"Tailwind":          {files{"package.json": `{"scripts": {"build": "tailwindcss -o a.css"}}`, "index.html": ""}, site + `"output":"."`},
		"server with pages": {files{"package.json": "{}", "index.js": `require("http").createServer()`, "public/index.html": ""}, `"language":"node"`},
	}.run(t, scaffold.Options{})
}

func TestDraftChoosesHowToBuild(t *testing.T) {
	t.Parallel()
	draftCases{
		"prebuilt program": {files{"go.mod": goMod, "a.go": goServer, "Dockerfile": "FROM scratch\nCOPY dist/server /\n"}, `"bundle" copies`},
		"no EXPOSE":        {files{"go.mod": goMod, "a.go": goServer, "Dockerfile": "FROM a\nRUN go build\n"}, `"image" [{"port":9000}]`},
		"only Dockerfile":  {files{"manage.py": "", "docker/Dockerfile": "FROM a\nCOPY . /app\nEXPOSE 8000\n"}, `"docker/Dockerfile" "context":"."`},
		"name in go.mod": {files{"go.mod": goMod, "cmd/reader/a.go": goServer, "cmd/convert/a.go": "package main\nfunc main() { listen(\":7\"); listen(\":70\") }"},
			`"./cmd/reader" [{"port":9000}]`},
		"dev script": {files{"package.json": `{"scripts": {"dev": "nodemon src/index.js"}}`, "src/index.js": "app.listen(3000)"},
			`["node","src/index.js"] [{"port":3000}]`},
		"dev script in TypeScript": {files{"package.json": `{"scripts": {"dev": "tsx watch src/app.ts", "build": "tsc"}}`, "src/app.ts": "",
			"tsconfig.json": `{"compilerOptions": {"outDir": "./dist"}}`}, `["node","dist/app.js"]`},
		"Rack":    {files{"Gemfile": `gem "rack"`, "config.ru": "", ".ruby-version": "3.2.2\n"}, `"image" [{"port":8080}] MESH_RUBY_VERSION=3.2.2 puma draft`},
		"Rails":   {files{"Gemfile": `gem "puma"`, "config.ru": "", "bin/rails": "", "package.json": "{}", "app/assets/css/a.css": ""}, "assets:precompile"},
		"PHP":     {files{"index.php": "", "index.html": ""}, `"image" [{"port":80}] -apache draft`},
		"Laravel": {files{"composer.json": "{}", "package.json": "{}", "public/index.php": ""}, "composer:2 &/public#"},
	}.run(t, scaffold.Options{})
}
