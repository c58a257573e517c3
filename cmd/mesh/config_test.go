package main

import (
	"fmt"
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
	m.run("config", "set", "shop", "OTHER_URL=postgres://laptop").wantExit(exitDone)
	m.run("config", "get", "shop", "OTHER_URL").wantExit(exitDone).wantStdout("postgres://laptop\n")
	m.run("audit", "ls", "-o", "json").wantStdout("config/get")
	m.run("config", "get", "shop", "VERSION").wantExit(exitFailed).wantStderr("has no variable VERSION")
	m.run("config", "set", "controller", "A=b").wantStderr("takes no config")
	m.run("config", "set", "nosuch", "A=b").wantStderr("there is no module nosuch")
}

func TestConfigRefusesAVariableThatTheMeshProvides(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	m.change("assign shop --node n2", "")
	m.change("deploy shop --no-build", "n2=1")
	const variable = "DATABASE_URL=postgres://canary/db"
	for _, command := range []string{
		"config set shop A=1 " + variable,
		"config set shop --deploy -y " + variable,
		"config set shop --previews " + variable,
		"config import shop " + writeTempFile(t, "A=1\n"+variable),
		"apply -y -f " + writeTempFile(t, `{"schema": 1, "config": [{"module": "shop", "plain": {"DATABASE_URL": "a"}}]}`),
	} {
		r := m.run(strings.Fields(command)...).wantStderr("would have no effect", `"DATABASE_URL": "${provision.sql.url}"`, "module.json")
		if r.code == exitDone || strings.Contains(r.stdout+r.stderr, "canary") {
			t.Errorf("%s: exit code %d, stderr %q; want a failure without the value", command, r.code, r.stderr)
		}
	}
	m.run("config", "ls", "shop").wantStdout("no variables")
	m.run("config", "ls", "shop", "--previews").wantStdout("no variables")

	m.Hold(builtResult("shop", "2", nil))
	m.run("config", "set", "shop", variable).wantExit(exitDone)
}

func TestConfigRefusesVariablesThatAComposeFileDoesNotUse(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	build := func(version string, env map[string]string) {
		m.Hold(builtResult("stack", version, func(m *schema.Manifest) {
			web := &m.Resources[0]
			m.Compose = &schema.BuiltCompose{EnvFiles: map[string][]string{web.ID: {"env.web."}}}
			web.Env = env
			web.Command = []string{"serve", "${config.ARGUMENT}"}
		}))
	}
	build("1", map[string]string{"LEVEL": "${config.OUTER :-${config.INNER%7D}"})
	m.run("config", "set", "stack", "OUTER=1", "INNER=1", "ARGUMENT=1", "env.web.A=1", "--plain").wantExit(exitDone)
	m.run("config", "set", "stack", "LEVEL=1", "env.web.LEVEL=1", "env.worker.A=1", "env.web.B=1").wantExit(exitFailed).
		wantStderr("LEVEL, env.web.LEVEL, env.worker.A would have no effect", "mesh launch --plain LEVEL=VALUE")
	m.run("config", "get", "stack", "env.web.B").wantExit(exitFailed)
	m.run("config", "set", "stack", "NEW=1", "--previews").wantExit(exitDone)

	m.change("module grant stack network:bridge", "")
	m.change("assign stack --node n2", "")
	m.change("deploy stack --no-build", "")
	build("2", nil)
	m.run("config", "set", "stack", "OUTER=for the deployed build", "--plain").wantExit(exitDone)
	m.change("deploy stack --no-build", "")
	m.run("config", "ls", "stack").wantStdout("no container gets it")
	m.run("config", "set", "stack", "INNER=2").wantExit(exitFailed)
	m.run("config", "import", "stack", writeTempFile(t, "INNER=1\nARGUMENT=2")).wantExit(exitDone)
}

func TestConfigRefusesAVariableThatAlsoDecidesTheBuild(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	build := func(version string, variables ...string) {
		result := builtResult("stack", version, func(m *schema.Manifest) {
			m.Compose = &schema.BuiltCompose{EnvFiles: map[string][]string{m.Resources[0].ID: {""}}}
			m.BuildVariables = []string{}
		})
		result.Variables = variables
		m.Hold(result)
		m.RecordImageFacts(result)
	}
	build("1")
	m.run("config", "set", "stack", "TAG=1").wantExit(exitDone)
	build("2", "TAG", "DB_PASSWORD", "VITE_URL")
	m.run("config", "set", "stack", "TAG=2").wantExit(exitFailed).wantStderr("TAG also decides what is built", "mesh launch --plain TAG=VALUE")
	m.run("config", "get", "stack", "TAG").wantStdout("1")
	m.run("config", "set", "stack", "TAG=1", "DB_PASSWORD=rotated-8f3k", "VITE_URL=/api").wantExit(exitDone)
}

func TestArgumentsAndStandardInputReachTheDeclarationLiterally(t *testing.T) {
	m := newGitMesh(t)
	m.writeApp("shop", "shop", "", "")
	m.repo.Commit("Add the shop")
	m.mustRun("repo add "+m.repo.URL(), "assign shop --node n1", "deploy shop -y")
	values := []string{"k7$Rv92xLq", "$Zp4", "pa$$word", "${A} $${B} ${secret.x} ${", `"quoted"`, "'it''s'", ` a # b \n=c `, "two\r\nlines\n"}
	for _, plain := range []string{"--plain=true", "--plain=false"} {
		for i, value := range values {
			m.run("config", "set", "shop", fmt.Sprintf("ARGUMENT_%d=%s", i, value), plain).wantExit(exitDone)
			m.runWithInput(t.Context(), value, nil, "config", "set", "shop", fmt.Sprint("INPUT_", i), plain).wantExit(exitDone)
		}
		m.mustRun("deploy shop -y")
		got := m.container("n1", "shop").Env
		for i, value := range values {
			for _, name := range []string{fmt.Sprint("ARGUMENT_", i), fmt.Sprint("INPUT_", i)} {
				if got[name] != value {
					t.Errorf("%s with %s = %q, want %q", name, plain, got[name], value)
				}
			}
		}
	}
}

func TestSecretGiveRefusesValuesThatTheNodeWouldMisread(t *testing.T) {
	t.Parallel()
	m := newShopMesh(t)
	m.Hold(builtResult("stack", "1", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"env": {Path: "/etc/mesh/stack/env", Given: true}, "key": {Given: true}}
		m.Resources[0].Env = map[string]string{"OWN": "1"}
		m.Resources[0].EnvFiles = []string{"/etc/mesh/stack/env"}
		m.Resources[0].EnvFileFormat = schema.EnvFileCompose
	}))
	give := func(name, value string) result {
		return m.runWithInput(t.Context(), value, nil, "secret", "give", "stack", name, "--node", "n2")
	}
	give("key", sealedEnv).wantExit(exitUsage).wantStderr("sops decrypt FILE | mesh secret give stack key --node n2")
	give("env", "A=1\nPASSWORD=k7$Rv92xLq\n").wantExit(exitUsage).wantStderr("dropped from PASSWORD;")
	m.run("secret", "ls", "stack").wantStdout("no secrets")
	give("key", "PASSWORD=k7$Rv92xLq").wantExit(exitDone)
	give("env", "# note\nA=${OWN}\nPASSWORD='k7$Rv92xLq'\n").wantExit(exitDone)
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
		"FIRST=1", "# a comment", "export EXPORTED=2", "COMMENTED=3 # three", "HASH=a#b", `SINGLE='$FIRST \n'`, `DOUBLE="${FIRST}\t\$"`,
		`LINES="one`, `two"`, "EMPTY=", "",
	}, "\r\n")).wantExit(exitDone))
	got := map[string]string{}
	for _, v := range config.Variables {
		got[v.Name] = v.Value
	}
	want := map[string]string{
		"FIRST": "1", "EXPORTED": "2", "COMMENTED": "3", "HASH": "a#b", "SINGLE": `$FIRST \n`, "DOUBLE": "1\t$", "LINES": "one\ntwo", "EMPTY": "",
	}
	if !maps.Equal(got, want) {
		t.Errorf("config = %q, want %q", got, want)
	}
	importFile("A=1\nUNSET=${PATH}\nDOUBLED=pa$$word\n").wantExit(exitUsage).wantStderr("dropped from DOUBLED, UNSET;")
	if r := importFile("A=1\nB=\"canary\n").wantExit(exitUsage).wantStderr(".env: line 2: unterminated"); strings.Contains(r.stderr, "canary") {
		t.Errorf("the error quotes a value: %s", r.stderr)
	}
}
