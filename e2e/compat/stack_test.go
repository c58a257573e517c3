//go:build compat

package compat

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/tools/txtar"
)

// stack is the Compose project of testdata/stack.txtar, launched from a directory.
type stack struct {
	ingress
	name, project string
}

// newStack writes the project to a new directory, with a file in data/ that has SQLite's header.
func (in ingress) newStack(name string) stack {
	s := stack{in, name, filepath.Join(in.t.TempDir(), name)}
	archive, err := txtar.ParseFile("testdata/stack.txtar")
	must(s.t, err)
	files, err := txtar.FS(archive)
	must(s.t, err)
	must(s.t, os.CopyFS(s.project, files))
	s.writeFile("data/app.db", sqliteHeader+"local rows")
	return s
}

const sqliteHeader = "SQLite format 3\x00"

func (s stack) writeFile(name, content string) {
	s.t.Helper()
	must(s.t, os.WriteFile(filepath.Join(s.project, name), []byte(content), 0o644))
}

func (s stack) runMeshInProject(args ...string) {
	s.t.Helper()
	s.t.Log(mustRun(s.t, s.project, s.tools.program("mesh"), append([]string{"--yes"}, args...)...))
}

func (s stack) domain() string { return s.name + ".example.org" }

// launch launches the project with Redis and MySQL, and adds a variable and a domain.
func (s stack) launch() {
	s.runMeshInProject("launch", "--with", "redis,mysql")
	s.runMesh("config", "set", s.name, "GREETING=hello", "--plain")
	s.runMesh("domain", "add", s.name, s.domain(), "--deploy")
}

// deployEdit edits the page, deploys the directory, and checks that the edit is served.
func (s stack) deployEdit(version string) {
	s.t.Helper()
	s.writeFile("html/version", version)
	s.runMeshInProject("deploy")
	s.assertServes(version)
}

func (s stack) assertServes(version string) {
	s.t.Helper()
	for _, host := range []string{s.name + ".localhost", s.domain()} {
		served, _ := s.get(host)
		assertEqual(s.t, "version at "+host, served, version)
	}
}

func (s stack) runInContainer(script string) string {
	s.t.Helper()
	return s.runMesh("exec", s.name, "--", "sh", "-ec", script)
}

func (s stack) redis(command ...string) string {
	s.t.Helper()
	return mustRun(s.t, ".", "redis-cli", append([]string{"-u", s.runInContainer(`echo "${REDIS_URL:?}"`)}, command...)...)
}

func (s stack) mysql(script string) string {
	s.t.Helper()
	address, err := url.Parse(s.runInContainer(`echo "${DATABASE_URL:?}"`))
	must(s.t, err)
	password, _ := address.User.Password()
	return mustRun(s.t, ".", "mariadb", "--no-defaults", "--host="+address.Hostname(), "--port="+address.Port(),
		"--user="+address.User.Username(), "--password="+password, "--skip-column-names", "--execute="+script, address.Path[1:])
}

// writeData stores a value in both databases, in two synced files and in a new file.
func (s stack) writeData(value string) {
	s.t.Helper()
	s.redis("SET", "value", value)
	s.mysql("CREATE OR REPLACE TABLE t AS SELECT '" + value + "' AS value")
	s.runInContainer(fmt.Sprintf("cd /data; for file in app.db uploads/index.txt uploads/%[1]s; do echo %[1]s >>$file; done", value))
}
