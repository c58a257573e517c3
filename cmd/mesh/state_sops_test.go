package main

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func (m *gitMesh) writeEncrypted(name, plaintext string) string {
	m.repo.Write(name, plaintext)
	encrypted, err := exec.Command("sops", "--encrypt", filepath.Join(m.repo.Dir, name)).Output()
	m.must(err)
	m.repo.Write(name, string(encrypted))
	return string(encrypted)
}

func TestLongSOPSValuesArriveByteForByte(t *testing.T) {
	testenv.RequireSOPS(t)
	testenv.UseNewAgeKey(t)
	m := newGitMesh(t)
	const odd = ` "q" 'r' $HOME ${x} \t #=<ü>& ` + secretValue + " "
	key := newPublicKey(t)
	want := map[string]string{}
	for _, format := range []string{"ENV", "YAML", "JSON"} {
		maps.Copy(want, map[string]string{format + "_ODD": odd, format + "_KEY": key, format + "_NUMBER": "01.10"})
	}
	dotenv := m.writeEncrypted("a.env", "# note\nENV_NUMBER=01.10\nENV_ODD="+odd+"\nENV_KEY="+strings.ReplaceAll(key, "\n", `\n`)+"\n")
	m.writeEncrypted("dir/a.yaml", fmt.Sprintf("# note\nYAML_NUMBER: '01.10'\nYAML_ODD: %q\nYAML_KEY: |\n  %s", odd, strings.ReplaceAll(key, "\n", "\n  ")))
	m.writeEncrypted("a.json", fmt.Sprintf(`{"JSON_NUMBER": "01.10", "JSON_ODD": %q, "JSON_KEY": %q}`, odd, key))
	m.writeApp("shop", "shop", "", "")
	m.repo.Write("mesh.json", `{"schema": 1, "assignments": [{"module": "builder", "node": "b"}, {"module": "shop", "node": "n1"}],
		"config": [{"module": "shop", "files": ["a.env", "dir/a.yaml", "a.json"]}], "env-files": [{"file": "a.env", "format": "raw"}]}`)
	m.repo.Commit("Add the shop")
	before := m.mustRun("repo add "+m.repo.URL()+" --state", "export").stdout
	file := filepath.Join(m.repo.Dir, "mesh.json")
	edit := func(pattern, replacement string) func(*testing.T) {
		return func(*testing.T) {
			m.repo.Write("a.env", regexp.MustCompile(pattern).ReplaceAllString(dotenv, replacement))
		}
	}
	for name, c := range map[string]struct {
		prepare func(*testing.T)
		cause   string
	}{
		"wrong key":         {testenv.UseNewAgeKey, "none of your keys can decrypt it"},
		"missing sops":      {func(t *testing.T) { t.Setenv("PATH", t.TempDir()) }, "sops is not in PATH"},
		"edited ciphertext": {edit(`(ENV_ODD=.*?data:)`, "${1}AAAA"), "changed without sops"},
		"deleted line":      {edit(`ENV_NUMBER=.*\n`, ""), "changed without sops"},
	} {
		t.Run(name, func(t *testing.T) {
			defer m.repo.Write("a.env", dotenv)
			c.prepare(t)
			o := m.as(t)
			o.mustRun("apply --dry-run -f " + file).wantStdout("new value from a.env#ENV_KEY")
			fmt.Fprint(m.output, o.run("apply", "-y", "-f", file).wantExit(exitFailed).wantStderr("decrypt a.env", c.cause).stderr)
			o.mustRun("export").wantStdout(before)
		})
	}
	for _, command := range []string{"apply --behind -y", "build --behind", "plan", "plan --ref main -o json", "push --behind -y", "export", "audit ls", "events"} {
		m.runAndRecordOutput(strings.Fields(command)...).wantExit(exitDone)
	}
	got := m.container("n1", "shop").Env
	for name, value := range want {
		if got[name] != value {
			t.Errorf("%s = %q, want %q", name, got[name], value)
		}
	}
	if all := m.output.String() + fmt.Sprint(m.dumpTables()); strings.Contains(all, secretValue) || strings.Contains(all, fmt.Sprintf("%x", secretValue)) {
		t.Error("a value is in the output, the logs or the database")
	}

	m.writeEncrypted("a.env", "ENV_KEY=rotated\n")
	testenv.UseNewAgeKey(t)
	m.mustRun("apply --behind -y").wantStdout("the mesh matches")
	commit := m.repo.Commit("Change only an encrypted file")
	m.mustRun("apply --behind --dry-run").wantStdout(cli.ShortID(commit), "0 to add, 1 to change, 2 to remove")
}

func TestLongRepositoryAndKeyRecreateTheMesh(t *testing.T) {
	testenv.RequireSOPS(t)
	testenv.UseNewAgeKey(t)
	first := newGitMesh(t)
	url := first.repo.URL()
	const consumer = `"requires": [{"name": "sql"}],`
	first.writeApp("db", "db", `"provides": [{"name": "sql", "scope": "mesh", "port": 5432, "grants": "/var/lib/mesh/db/grants"}],`, "")
	first.writeApp("shop", "shop", consumer+`"own-secrets": {"licence": {"given": true, "shared": true}},`, `"LICENCE": "${secret.licence}"`)
	first.writeApp("blog", "blog", consumer+`"settings": {"text": {"type": "string"}},`, `"TEXT": "${text}"`)
	first.writeApp("old", "old", consumer, "")
	first.repo.Write("login/module.json", `{"name": "login", "artifacts": {"app": {"kind": "upstream", "reference": "`+first.host+`/app:1"}},
		"resources": [{"id": "run", "type": "container", "artifact": "app", "routes": [{"host": "login.example.org", "port": 80}]}]}`)
	first.writeEncrypted("a.env", "KEY="+secretValue+"\nURL="+newReceiverURL(t)+"\n")
	ca := httptest.NewTLSServer(http.NotFoundHandler())
	defer ca.Close()
	document := documentOf(append(managedFields(t), []managedField{
		{name: "environments", entry: `{"url": "` + url + `", "name": "previews", "ref": "preview/*"}`},
		{name: "env-files", entry: `{"file": "a.env", "format": "compose"}`},
		{name: "nodes", entry: `{"name": "n1", "labels": {"rack": "a"}}`},
		{name: "pools", entry: `{"name": "spare"}`},
		{name: "quotas", entry: `{"tenant": "sales", "limits": {"cpu": 4000}}`},
		{name: "assignments", entry: `{"module": "db", "node": "n1"}, {"module": "shop", "node": "n2"}`},
		{name: "placements", entry: `{"module": "blog", "replicas": 3, "exclude": ["b"], "settings": {"text": "hello"}}`},
		{name: "suspended", entry: `"old"`},
		{name: "stopped", entry: `"old"`},
		{name: "counts", entry: `{"module": "blog", "container": "run", "count": 2}`},
		{name: "shares", entry: `{"module": "old", "provision": "sql", "owner": "shop"}`},
		{name: "shared-hosts", entry: `{"host": "www.example.org", "modules": ["blog", "shop"]}`},
		{name: "allowed-addresses", entry: `{"target": "shop", "from": ["192.0.2.0/24"]}`},
		{name: "forward-auth", entry: `{"target": "shop", "auth": {"module": "login"}}`},
		{name: "domains", entry: `{"host": "old.example.org", "module": "old"}`},
	}...)...)
	first.repo.Write("mesh.json", `{"default-domain": "apps.example.org", "acme": {"directory": "`+ca.URL+`"}, `+document[1:])
	first.repo.Commit("Describe the mesh")
	loop := []string{"repo add " + url + " --state", "apply --behind -y", "build --behind", "push --behind -y --timeout 3m", "export"}
	exported := first.mustRun(loop...).stdout
	parsed, err := schema.ParseMesh("mesh.json", []byte(exported))
	first.must(err)
	for field, value := range reflect.ValueOf(*parsed).Fields() {
		if value.IsZero() || (value.Kind() == reflect.Slice && value.Len() == 0) {
			t.Errorf("the export has no %s, want every kind of entry", field.Name)
		}
	}
	first.repo.Write("mesh.json", exported)
	first.repo.Commit("Export the mesh")

	t.Run("blank mesh", func(t *testing.T) { // each test has its own broker
		second := newGitMesh(t)
		second.mustRun(loop...).wantStdout(exported)
		second.mustRun("apply --behind --prune --dry-run --exit-code")
		for node := range first.hosts {
			for _, module := range []string{"db", "shop", "blog"} {
				if got, want := second.container(node, module), first.container(node, module); !reflect.DeepEqual(got, want) {
					t.Errorf("%s on %s = %+v, want %+v", module, node, got, want)
				}
			}
		}
		if shop, blog := second.container("n2", "shop").Env, second.container("n3", "blog").Env; shop["LICENCE"] != secretValue || blog["TEXT"] != "hello" {
			t.Errorf("shop has %q and blog has %q, want the secret and the setting", shop, blog)
		}
	})
}
