package main

import (
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// workingEnv has values that SOPS reads differently, and workingValues holds what Compose reads.
const workingEnv = `# note
DOUBLE="two words"
SINGLE='pa$$word'
NOTE=plain # a comment
PEM="-----BEGIN KEY-----\nzzzz\n-----END KEY-----\n"
SAME=plain
DERIVED=${SAME}er
CRLF=line` + "\r\n"

var workingValues = map[string]string{
	"DOUBLE": "two words", "SINGLE": "pa$$word", "NOTE": "plain", "PEM": "-----BEGIN KEY-----\nzzzz\n-----END KEY-----\n",
	"SAME": "plain", "DERIVED": "plainer", "CRLF": "line",
}

func (m *gitMesh) wantConfig(t *testing.T, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for line := range strings.Lines(m.mustRun("config ls shop").stdout) {
		if name := strings.Fields(line)[0]; name != "NAME" {
			got[name] = strings.TrimSuffix(m.mustRun("config get shop "+name).stdout, "\n")
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("config = %q, want %q", got, want)
	}
}

func TestLongEncryptedEnvFileGivesTheValuesOfTheClearOne(t *testing.T) {
	testenv.RequireSOPS(t)
	testenv.UseNewAgeKey(t)
	m := newGitMesh(t)
	m.writeApp("shop", "shop", "", "")
	m.repo.Commit("Add the shop")
	m.mustRun("repo add "+m.repo.URL(), "build shop")
	unsetAll := func() {
		for name := range workingValues {
			m.mustRun("config unset shop " + name)
		}
	}
	m.repo.Write("clear.env", workingEnv)
	m.writeEncrypted("app.env", workingEnv)
	m.writeEncrypted("whole/.env.production", workingEnv)
	lines, err := exec.Command("sops", "--encrypt", filepath.Join(m.repo.Dir, "clear.env")).Output()
	m.must(err)
	m.repo.Write(".env.production", string(lines))
	m.writeEncrypted("exported.env", strings.Replace(workingEnv, "SAME=", "export SAME=", 1))
	for _, name := range []string{"clear.env", "app.env", "whole/.env.production", ".env.production", "exported.env"} {
		t.Run("import "+name, func(t *testing.T) {
			m.mustRun("config import shop " + filepath.Join(m.repo.Dir, name))
			m.wantConfig(t, workingValues)
			unsetAll()
		})
	}

	file := filepath.Join(m.repo.Dir, "mesh.json")
	describe := func(name, format string) {
		if format != "" {
			format = fmt.Sprintf(`, "env-files": [{"file": %q, "format": %q}]`, name, format)
		}
		m.repo.Write("mesh.json", fmt.Sprintf(`{"schema": 1, "config": [{"module": "shop", "files": [%q]}]%s}`, name, format))
	}
	check, apply := "module check "+file, "apply -y -f "+file
	describe("app.env", "")
	for _, command := range []string{check, apply} {
		out := m.run(strings.Fields(command)...).wantExit(exitFailed)
		if all := out.stdout + out.stderr; !strings.Contains(all, "in DERIVED, DOUBLE, NOTE, PEM, SINGLE;") || strings.Contains(all, "pa$$word") {
			t.Errorf("%s printed %q, want the differing keys without their values", command, all)
		}
	}
	m.writeEncrypted("cut.env", "PASSWORD=k7$Rv92xLq\n")
	for _, format := range []string{"", "compose"} {
		describe("cut.env", format)
		m.run(strings.Fields(apply)...).wantExit(exitFailed).wantStderr("dropped from PASSWORD;")
	}
	m.mustRun("config ls shop").wantStdout("no variables")
	for _, c := range []struct{ name, format, single string }{
		{"app.env", "compose", "pa$$word"}, {"app.env", "raw", "'pa$$word'"}, {".env.production", "compose", "pa$$word"},
	} {
		describe(c.name, c.format)
		for _, command := range []string{check, apply} {
			if out := m.mustRun(command); strings.Contains(out.stdout+out.stderr, "warning") {
				t.Errorf("%s with %s printed %q, want no warning", command, c.format, out.stdout+out.stderr)
			}
		}
		if got := m.mustRun("config get shop SINGLE").stdout; got != c.single+"\n" {
			t.Errorf("SINGLE with %s = %q, want %q", c.format, got, c.single)
		}
	}
	m.wantConfig(t, workingValues)

	for name, want := range map[string]string{"exported.env": `the key "export SAME"`, "whole/.env.production": "--input-type dotenv"} {
		describe(name, "")
		if out := m.run("module", "check", file).wantExit(exitFailed); !strings.Contains(out.stdout+out.stderr, want) {
			t.Errorf("the check of %s printed %q, want %q", name, out.stdout+out.stderr, want)
		}
	}
	testenv.UseNewAgeKey(t)
	describe("app.env", "")
	m.mustRun(check)
	m.run("config", "import", "shop", filepath.Join(m.repo.Dir, "app.env")).wantExit(exitUsage).wantStderr("none of your keys")
	m.wantConfig(t, workingValues)
}

func TestEnvFileFormatIsRequestedRecordedAndExported(t *testing.T) {
	m := newGitMesh(t)
	m.writeApp("shop", "shop", "", "")
	m.repo.Commit("Add the shop")
	m.mustRun("repo add " + m.repo.URL())
	const entry = `{"file": "a.env", "format": "compose"}`
	apply := func(formats, suffix string) error {
		in := api.StateIn{
			Document:  []byte(`{"schema": 1, "config": [{"module": "shop", "files": ["a.env"]}]` + formats + `}`),
			Encrypted: map[string][]byte{"a.env": []byte(sealedEnv)},
		}
		plan, err := api.StatePlan.Do(t.Context(), m.Mesh, in)
		m.must(err)
		values := map[string]string{"a.env#KEY" + suffix: "key" + suffix, "a.env#URL" + suffix: "url"}
		_, err = api.StateApply.Do(t.Context(), m.Mesh, api.StateApplyIn{StateIn: in, Hash: plan.Hash, Values: values})
		return err
	}
	m.must(apply("", ""))
	if err := apply(`, "env-files": [`+entry+`]`, ""); !api.HasCode(err, api.CodeInvalidInput) {
		t.Errorf("literal values for the Compose format, as an old CLI sends them: error = %v, want a refusal", err)
	}
	m.must(apply(`, "env-files": [`+entry+`]`, "#compose"))
	m.wantConfig(t, map[string]string{"KEY": "key#compose", "URL": "url"})
	m.mustRun("export").wantStdout(entry)
	m.must(apply("", ""))
	m.wantConfig(t, map[string]string{"KEY": "key", "URL": "url"})
	if exported := m.mustRun("export").stdout; strings.Contains(exported, "env-files") {
		t.Errorf("export = %s, want no format", exported)
	}
}

func TestDoctorAndPlanWarnOfAModuleThatRunsWithCiphertext(t *testing.T) {
	m := newGitMesh(t)
	m.writeApp("shop", "shop", "", `"PASSWORD": "ENC[AES256_GCM,data:AA==,type:str]"`)
	m.repo.Commit("Add the shop")
	m.mustRun("repo add "+m.repo.URL(), "assign shop --node n1", "deploy shop -y")
	const warning = "shop runs on n1 with SOPS ciphertext"
	m.run("doctor").wantStdout(warning)
	m.writeApp("shop", "shop", "", `"PASSWORD": "horse"`)
	m.repo.Commit("Correct the password")
	if out := m.mustRun("deploy shop -y"); !strings.Contains(out.stdout+out.stderr, warning) {
		t.Errorf("deploy printed %q, want %q", out.stdout+out.stderr, warning)
	}
	if report := m.run("doctor").stdout; strings.Contains(report, warning) {
		t.Errorf("doctor printed %q, want no ciphertext", report)
	}
}
