package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// dumpTables returns the rows of all of the controller's tables as text, by table.
func (m *mesh) dumpTables() (tables map[string]string) {
	m.t.Helper()
	err := m.Pool.QueryRow(m.t.Context(), `
SELECT json_object_agg(tablename, query_to_xml(format('SELECT t::text FROM mesh.%I t', tablename), false, true, '')::text)
FROM pg_tables WHERE schemaname = 'mesh'`).Scan(&tables)
	if err != nil {
		m.t.Fatal(err)
	}
	return tables
}

func TestConfigIsDeployedAndRolledBack(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	m.change("assign shop --node n2", "")
	m.change("assign shop --node n3", "")
	m.change("deploy shop --no-build", "n2=1 n3=1")
	m.change("config set shop VERSION=a --plain", "n2=1 n3=1").wantStdout("mesh deploy shop")
	m.run("config", "ls", "shop").wantStdout("not deployed")
	m.change("deploy shop --no-build", "n2=a n3=a")
	if listed := m.run("config", "ls", "shop").wantExit(exitDone).stdout; strings.Contains(listed, "not deployed") {
		t.Errorf("config after a deploy = %q, want nothing pending", listed)
	}
	m.change("config set shop VERSION=b --plain --deploy", "n2=b n3=b")
	m.run("history", "shop", "--limit", "1").wantStdout("config changed")
	m.change("rollback shop", "n2=a n3=a")
	m.run("config", "ls", "shop").wantStdout(`"a"`)

	m.locked(func() { m.broken = "n3" })
	m.run("config", "set", "shop", "VERSION=c", "--plain", "--deploy", "-y").wantExit(exitPartly)
	if got := m.versions(); got != "n2=a n3=a" {
		t.Errorf("versions after a failed deploy = %q, want the earlier config", got)
	}
	m.change("config set shop VERSION=c --plain", "n2=a n3=a")
	m.run("rollback", "shop", "--to", "v1", "-y").wantExit(exitPartly).wantStdout("--keep-config")
	m.run("config", "ls", "shop").wantStdout(`"c"`, "not deployed")
	m.locked(func() { m.broken = "" })
	m.run("config", "unset", "shop", "VERSION").wantExit(exitDone)
	m.run("config", "ls", "shop").wantStdout("removal not deployed")
	m.change("deploy shop --no-build --retry", "n2=1 n3=1")

	m.run("config", "unset", "shop", "VERSION").wantStderr("has no variable VERSION")
	m.run("config", "set", "shop", "DATABASE_URL=postgres://laptop").wantExit(exitDone).wantStderr("does not override")
	m.run("config", "get", "shop", "DATABASE_URL").wantExit(exitDone).wantStdout("postgres://laptop\n")
	m.run("audit", "ls", "-o", "json").wantStdout("config/get")
	m.run("config", "get", "shop", "VERSION").wantExit(exitFailed).wantStderr("has no variable VERSION")
	m.run("config", "set", "controller", "A=b").wantStderr("takes no config")
	m.run("config", "set", "nosuch", "A=b").wantStderr("there is no module nosuch")
}

func TestConfigWarnsOfVariablesThatAComposeFileDoesNotUse(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	m.Hold(builtResult("shop", "1", func(m *schema.Manifest) {
		web := &m.Resources[0]
		m.Compose = &schema.BuiltCompose{EnvFiles: map[string][]string{web.ID: {"env.web."}}}
		web.Env, web.Command = map[string]string{"LEVEL": "${config.OUTER :-${config.INNER%7D}"}, []string{"serve", "${config.ARGUMENT}"}
	}))
	if r := m.run("config", "set", "shop", "OUTER=1", "INNER=1", "ARGUMENT=1", "env.web.A=1").wantExit(exitDone); r.stderr != "" {
		t.Errorf("stderr = %q, want no warning", r.stderr)
	}
	m.run("config", "set", "shop", "LEVEL=1", "env.worker.A=1").wantExit(exitDone).wantStderr("gives LEVEL to no", "gives env.worker.A to no")
	m.run("config", "ls", "shop").wantStdout("no container gets it")
	if r := m.run("config", "set", "shop", "NEW=1", "--previews").wantExit(exitDone); r.stderr != "" {
		t.Errorf("stderr for previews = %q, want no warning", r.stderr)
	}
}

func TestSecretConfigIsNeverShownOrStoredAsText(t *testing.T) {
	t.Parallel()
	const secret = "canary-of-a-config"
	m := newShopMesh(t)
	var shown strings.Builder
	for _, command := range []string{
		"config set shop KEY=" + secret, "config set shop " + secret + "!=x", "config set KEY=" + secret + " A=b", "config set nosuch KEY=" + secret,
		"config unset shop KEY=" + secret, "deploy shop --no-build -y", "config set shop KEY=2" + secret, "plan --behind", "config ls shop -o json",
		"export", "events", "audit", "history shop",
	} {
		r := m.run(strings.Fields(command)...)
		shown.WriteString(r.stdout + r.stderr)
	}
	if !strings.Contains(shown.String(), `"name": "KEY"`) || m.versions() == "" {
		t.Fatalf("the config was not deployed:\n%s", &shown)
	}
	places := m.dumpTables()
	places["the output"] = shown.String()
	for place, text := range places {
		if form := testenv.FindSecret(text, secret); form != "" {
			t.Errorf("the value is in %s (%s)", place, form)
		}
	}
}

func TestConfigImportReadsFilesAsComposeDoes(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	file := filepath.Join(t.TempDir(), ".env")
	importFile := func(text string) result {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return m.run("config", "import", "shop", file, "--plain", "-o", "json")
	}
	config := decodeOutput[api.Config](importFile("\ufeff" + strings.Join([]string{
		"FIRST=1", "# a comment", "export EXPORTED=2", "COMMENTED=3 # three", "HASH=a#b", `SINGLE='$FIRST \n'`, `DOUBLE="${FIRST}\t$$"`,
		`LINES="one`, `two"`, "EMPTY=", "UNSET=${PATH}", "",
	}, "\r\n")).wantExit(exitDone))
	got := map[string]string{}
	for _, v := range config.Variables {
		got[v.Name] = v.Value
	}
	want := map[string]string{
		"FIRST": "1", "EXPORTED": "2", "COMMENTED": "3", "HASH": "a#b", "SINGLE": `$FIRST \n`, "DOUBLE": "1\t$", "LINES": "one\r\ntwo", "EMPTY": "", "UNSET": "",
	}
	if !maps.Equal(got, want) {
		t.Errorf("config = %q, want %q", got, want)
	}
	if r := importFile("A=1\nB=\"canary\n").wantExit(exitUsage).wantStderr(".env: line 2: unterminated"); strings.Contains(r.stderr, "canary") {
		t.Errorf("the error quotes a value: %s", r.stderr)
	}
}
