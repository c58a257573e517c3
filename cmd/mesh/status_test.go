package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/loop"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestCommandsSupportJSONOutput(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	m.Source("web", "1")
	m.Hold(builtResult("web", "1", nil))
	var shown result
	for _, command := range []string{
		"assign web --node n1", "status", "behind", "plan", "plan n1", "why web", "why web n1", "trace web", "graph", "builds", "doctor",
		"node ls", "node show n1", "node label n1 rack=a", "repo add https://forge.example/more.git", "repo ls", "repo show " + repository,
		"secret ls", "builder ls", "builder issue --node n1", "version", "repo refresh " + repository,
		"unassign web --node n1 -y", "repo rm " + repository + " -y", "node forget n1 -y",
	} {
		r := m.run(append(strings.Fields(command), "-o", "json")...)
		if strings.HasPrefix(command, "repo show") {
			shown = r
		}
		if r.code != exitDone && command != "doctor" {
			r.wantExit(exitDone)
		}
		if value := decodeOutput[map[string]json.RawMessage](r); len(value) == 0 {
			t.Errorf("%s: output is an empty object", command)
		}
		if args := strings.Fields(command); strings.HasPrefix(command, "repo add") {
			r.wantStderr("did not finish polling " + args[2]) // this mesh has only a catalogue's heartbeat
		} else if r.stderr != "" {
			t.Errorf("%s: stderr = %q, want none", command, r.stderr)
		}
	}
	if shown := decodeOutput[loop.RepoShowOutput](shown); shown.Repository.URL != repository || len(shown.Modules) != 1 || shown.Modules[0].Module != "web" {
		t.Errorf("repo show = %+v, want the repository with module web", shown)
	}
	check := m.run("doctor", "-o", "json")
	if ok := decodeOutput[api.SelfCheck](check).OK; ok != (check.code == exitDone) || (!ok && check.code != exitFailed) {
		t.Errorf("doctor reports ok=%v, but exits %d", ok, check.code)
	}
}

func TestNodesAndAssignments(t *testing.T) {
	m := newMesh(t)
	n := m.Join("n1", "container-runtime")
	startFakeHost(n, applySucceeds)
	web := builtResult("web", "1", func(m *schema.Manifest) {
		m.Settings = map[string]schema.Setting{"colour": {Type: "string", Default: []byte(`"red"`)}}
	})
	m.Hold(web)
	m.run("version").wantExit(exitDone).wantStdout("mesh dev\n", "controller test of mesh lab")
	m.run("node", "ls").wantExit(exitDone).wantStdout("n1", "10.0.0.1")
	m.run("node", "label", "n1", "rack=a").wantExit(exitDone).wantStdout("n1 has rack=a\n")
	m.run("node", "label", "n1", "zone=b", "rack=").wantExit(exitDone).wantStdout("n1 has zone=b\n")
	m.run("node", "show", "n1").wantExit(exitDone).wantStdout("labels        zone=b\n", "capabilities  container-runtime")
	m.run("node", "show", "n9").wantExit(exitFailed).wantStderr("mesh: node show: ", "n9")

	m.run("assign", "nothing", "--node", "n1").wantExit(exitFailed).wantStderr("mesh: assign: ", "nothing")
	m.run("assign", "web", "--node", "n9").wantExit(exitFailed).wantStderr("n9")
	m.run("assign", "web", "--node", "n1", "--set", "size=1").wantExit(exitUsage).wantStderr("size")
	m.run("assign", "web", "--node", "n1", "--set", "colour=blue").wantExit(exitDone).wantStdout("web is assigned to n1; mesh plan shows")
	m.run("assign", "web", "--node", "n1", "--node", "n9").wantExit(exitFailed).wantStdout("web is assigned to n1").wantStderr("n9")
	m.run("secret", "rotate", "web", "key", "--node", "n1", "--node", "n2").wantExit(exitUsage).wantStderr("accepts only one node")
	m.run("why").wantExit(exitUsage).wantStderr("missing argument", "usage: mesh why MODULE [NODE]")
	m.run("why", "web", "n1", "n2").wantExit(exitUsage).wantStderr(`unexpected argument "n2"`)
	m.run("push", "n1", "-y").wantExit(exitDone)
	m.run("node", "show", "n1").wantExit(exitDone).wantStdout("web", "running", web.Digest[7:19])
	m.run("why", "web", "n1").wantExit(exitDone).wantStdout("applied", "generation 1")
	m.run("why", "nothing").wantExit(exitFailed).wantStderr("there is no module nothing")
	m.run("status").wantExit(exitDone).wantStdout("mesh lab, version test", "n1", "web", "no builders")

	m.run("unassign", "web", "--node", "n1").wantExit(exitUsage).wantStderr("pass -y to skip")
	m.run("unassign", "web", "--node", "n1", "-y").wantExit(exitDone).wantStdout("web is no longer assigned to n1")
	m.run("plan").wantExit(exitDone).wantStdout("- remove", "web/run")
	m.run("push", "--behind", "-y").wantExit(exitDone)
	m.run("unassign", "web", "--node", "n1", "-y").wantExit(exitFailed)

	m.run("node", "forget", "n1").wantExit(exitUsage)
	m.run("node", "forget", "n1", "-y").wantExit(exitDone)
	m.run("node", "ls").wantExit(exitDone).wantStdout("no nodes")
}

func TestSecretValuesAreNeverPrinted(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	m.Hold(builtResult("web", "1", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/etc/web/key", Given: true}}
	}))
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("plan", "n1", "--exit-code").wantExit(exitBehind).wantStdout("! web is held back: ", "key").
		wantStderr("hint: ", "mesh secret give web key --node n1")

	const value = "the value 4711"
	give := []string{"secret", "give", "web", "key", "--node", "n1"}
	m.run(give...).wantExit(exitUsage).wantStderr("the secret value is empty")
	m.runWithInput(t.Context(), strings.Repeat("x", cli.MaxSecretBytes+1), nil, give...).wantExit(exitUsage).wantStderr("larger than 64 KiB")
	m.run("secret", "give", "web", "other", "--node", "n1", "--file", m.context).wantExit(exitFailed).wantStderr("other")
	path := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(path, []byte(value), 0o600); err != nil {
		t.Fatal(err)
	}
	all := []result{
		m.runWithInput(t.Context(), value, nil, give...).wantExit(exitDone).wantStdout("secret key of web is sealed to n1"),
		m.run(append(give, "--file", path)...).wantExit(exitDone),
		m.run("secret", "ls").wantExit(exitDone).wantStdout("n1", "web", "key", "given", "yes"),
		m.run("secret", "ls", "-o", "json").wantExit(exitDone),
		m.run("plan", "n1").wantExit(exitDone).wantStdout("web/run"),
		m.run("node", "show", "n1").wantExit(exitDone),
	}
	for _, r := range all {
		if strings.Contains(r.stdout+r.stderr, value) {
			t.Errorf("%s shows the secret", r.command)
		}
	}
}

func TestWrongTokenOrCertificateIsRejected(t *testing.T) {
	m := newMesh(t)
	file := m.file
	file.Token = "another"
	m.saveContext(file)
	m.run("status").wantExit(exitFailed).wantStderr("mesh: status: unknown or expired token", "hint: use the operator token from your context file")
	file = m.file
	file.Fingerprint = "sha256:" + strings.Repeat("0", 64)
	m.saveContext(file)
	r := m.run("status").wantExit(exitUnreachable).wantStderr("does not match the fingerprint")
	if strings.Contains(r.stdout+r.stderr, m.file.Token) {
		t.Errorf("the token is shown:\n%s", r.stderr)
	}
}
