package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestJoinAndDeploy(t *testing.T) {
	address, remote, in := remoteNetwork(t)
	j := newJoinableMesh(t, address)
	pasted := j.inviteShellCommand("n2", "--label", "rack=b")
	line := []string{"join", strings.Fields(pasted)[1]}
	if _, visible, piped := strings.Cut(pasted, " | "); !piped || strings.Contains(visible, line[1]) {
		t.Errorf("the token would be visible in the process arguments: %s", pasted)
	}
	two := j.newHostMachine(in...)
	two.runShellLine(pasted).wantExit(0).
		wantStdout("joining mesh lab", "registered this machine as node n2 at "+remote, "the controller is receiving this node's reports")
	if node := j.Node("n2"); node.Address != remote || node.Labels["rack"] != "b" || node.LastReport.IsZero() {
		t.Errorf("node = %+v, want the machine's address, rack=b and a report", node)
	}
	j.assignSiteModule("n2", "first")
	j.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("site v1: succeeded")
	if text := two.readFile("srv/site/index.html"); text != "first" {
		t.Errorf("index.html = %q, want first", text)
	}

	// Joining again is idempotent and does not restart the host.
	before := two.readFile("state/config.json") + two.readFile("state/host.pid")
	two.run(line...).wantExit(0).wantStdout("the controller is receiving this node's reports")
	if two.readFile("state/config.json")+two.readFile("state/host.pid") != before {
		t.Error("joining again changed something")
	}
	two.run("stop").wantExit(0)
	two.run(line...).wantExit(0).wantStdout("host is running with PID")

	// A node removed with `mesh node forget` can join again, despite its old local state.
	j.run("node", "forget", "n2", "-y").wantExit(exitDone)
	reconciletest.Until(t, "status reports the rejected account and the remedy", func() bool {
		output := two.run("status").wantExit(0).stdout
		return strings.Contains(output, "rejects this machine's credentials") && strings.Contains(output, "mesh node invite n2 --rejoin")
	})
	two.run(line...).wantExit(1).wantStderr("the node was forgotten", "hint: mesh node invite n2")
	two.run(j.newJoinArgs("n2")...).wantExit(0)
	j.assignSiteModule("n2", "second")
	j.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")
	if text := two.readFile("srv/site/index.html"); text != "second" {
		t.Errorf("index.html after rejoining = %q, want second", text)
	}
}

func TestRejoinRotatesSecretsAndBrokerAccount(t *testing.T) {
	testenv.UseRabbitMQ(t)
	j := newJoinableMesh(t, "127.0.0.1")
	account := func() string {
		info, err := j.Config.Admin.Account(t.Context(), bus.NodeName("n2"))
		if err != nil {
			t.Fatal(err)
		}
		return info.PasswordHash
	}
	one, other := j.newHostMachine(), j.newHostMachine()
	one.run(j.newJoinArgs("n2", "--label", "rack=a", "--label", "disk=ssd")...).wantExit(0)
	j.assignSiteModule("n2", "text")
	j.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")
	value, former := one.readFile("etc/mesh/site/key"), account()

	other.run(j.newJoinArgs("n2", "--rejoin", "--label", "rack=b")...).wantExit(0)
	j.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("site v2: succeeded")
	if fresh := other.readFile("etc/mesh/site/key"); fresh == "" || fresh == value {
		t.Errorf("the secret was not regenerated (%d bytes)", len(fresh))
	}
	if other.readFile("srv/site/index.html") != "text" || one.readFile("etc/mesh/site/key") != value {
		t.Error("the new machine lacks the module, or the old machine's secret changed")
	}
	if account() == former {
		t.Error("the broker password did not change")
	}
	if labels := j.Node("n2").Labels; labels["rack"] != "b" || labels["disk"] != "ssd" {
		t.Errorf("labels = %v, want rack=b and disk=ssd", labels)
	}
}

// joinNodeAndAssignModuleWithSecrets joins node n2 and assigns it a module that has only a directory and the given
// secrets.
func joinNodeAndAssignModuleWithSecrets(t *testing.T, secrets map[string]schema.OwnSecret) (*joinableMesh, *hostMachine) {
	t.Helper()
	j := newJoinableMesh(t, "127.0.0.1")
	machine := j.newHostMachine()
	machine.run(j.newJoinArgs("n2")...).wantExit(0)
	j.Hold(builtResult("keeper", "1", func(m *schema.Manifest) {
		m.Artifacts, m.OwnSecrets = nil, secrets
		m.Resources = []schema.Resource{{ID: "data", Type: schema.TypeDirectory, Path: "/srv/keeper"}}
	}))
	j.run("assign", "keeper", "--node", "n2").wantExit(exitDone)
	return j, machine
}

func TestGeneratedSecretsAreWrittenToTheirPaths(t *testing.T) {
	secrets := map[string]schema.OwnSecret{}
	for i, name := range []string{"a", "secret", "super-user-2", strings.Repeat("n", 63)} {
		secrets[name] = schema.OwnSecret{Path: fmt.Sprintf("/etc/mesh/keeper/%d/value", i)}
	}
	j, machine := joinNodeAndAssignModuleWithSecrets(t, secrets)
	j.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")
	values := map[string]bool{}
	for name, secret := range secrets {
		value := machine.readFile(secret.Path)
		if len(value) != 43 || values[value] {
			t.Errorf("%s: got %d bytes, want a unique 43-byte value", name, len(value))
		}
		values[value] = true
	}
}

func TestSuppliedSecretArrivesUnchanged(t *testing.T) {
	const licence = "\n two lines,\r\n\x00\xff and no end of line \n\n"
	j, machine := joinNodeAndAssignModuleWithSecrets(t, map[string]schema.OwnSecret{
		"licence": {Path: "/etc/mesh/keeper/licence", Given: true}, "copy": {Path: "/etc/mesh/keeper/copy", Given: true},
	})
	j.runWithInput(t.Context(), licence, nil, "secret", "give", "keeper", "licence", "--node", "n2").wantExit(exitDone)
	file := filepath.Join(t.TempDir(), "licence")
	if err := os.WriteFile(file, []byte(licence), 0o600); err != nil {
		t.Fatal(err)
	}
	j.run("secret", "give", "keeper", "copy", "--node", "n2", "--file", file).wantExit(exitDone)
	j.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")
	for _, name := range []string{"licence", "copy"} {
		if text := machine.readFile("etc/mesh/keeper/" + name); text != licence {
			t.Errorf("%s on the node = %q, want %q", name, text, licence)
		}
	}
	j.run("secret", "give", "keeper", "licence", licence, "--node", "n2").wantExit(exitUsage)
}

func TestLongJoinErrorsIncludeRemedy(t *testing.T) {
	j := newJoinableMesh(t, "127.0.0.1")
	j.Join("n1")
	unreachable := j.Machine("n8")
	reconciletest.Do(j.Mesh, api.NodeAdd, unreachable.Keys)
	j.run("node", "show", "n8").wantExit(exitDone).wantStdout("its host has never reported; the broker has no account for it")
	j.run("node", "invite", "n1").wantExit(exitFailed).
		wantStderr("another machine is recorded as node n1", "mesh node invite n1 --rejoin", "mesh node forget n1")
	j.run("node", "invite", "n7", "--rejoin").wantExit(exitFailed).wantStderr("there is no node n7", "hint: mesh node invite n7")
	j.run("node", "invite", "n.7").wantExit(exitUsage).wantStderr(`node name "n.7" must start with a lower-case letter`)

	line := j.newJoinArgs("n2")
	token, err := api.ParseJoinToken(line[1])
	if err != nil {
		t.Fatal(err)
	}
	forged := func(change func(*api.JoinToken)) string {
		other := token
		change(&other)
		return other.String()
	}
	machine := j.newHostMachine()
	refused := func(name, token string, words ...string) {
		t.Helper()
		t.Log(name)
		machine.run("join", token).wantExit(1).wantStderr(words...)
	}
	refused("a token cut short", line[1][:len(line[1])-3], "truncated or corrupted", "mesh node invite")
	refused("an altered token", strings.Replace(line[1], line[1][40:44], "AAAA", 1), "truncated or corrupted")
	refused("a forged nonce", forged(func(t *api.JoinToken) { t.Nonce = "x" }), "invalid join token for node n2", "hint: mesh node invite n2")
	refused("a token for another node", forged(func(t *api.JoinToken) { t.Node = "n3" }), "invalid join token for node n3")
	refused("a name with a dot", forged(func(t *api.JoinToken) { t.Node = "n2.x" }), `node name "n2.x" must start with a lower-case letter`)
	refused("a controller that is not there", forged(func(t *api.JoinToken) { t.URL = "https://127.0.0.1:1" }),
		"cannot reach the controller", "hint: check that this machine can reach that address")
	// "i/o timeout" shows that the join command enforced its own deadline. The kernel's connect timeout would
	// take minutes.
	blackhole := "https://" + testenv.Blackhole(t)
	refused("an address that drops packets", forged(func(t *api.JoinToken) { t.URL = blackhole }), "cannot reach the controller", "i/o timeout")

	// Only the controller's clock decides whether a token has expired.
	if _, err := j.Pool.Exec(t.Context(), `UPDATE mesh.invitations SET expires_at = mesh.mesh_now() - interval '1 second'`); err != nil {
		t.Fatal(err)
	}
	refused("an expired token", forged(func(t *api.JoinToken) { t.Expires = time.Now().AddDate(10, 0, 0) }), "expired at", "hint: mesh node invite n2")
	line = j.newJoinArgs("n2")
	refused("a superseded token", token.String(), "a newer one replaced it")
	if token, err = api.ParseJoinToken(line[1]); err != nil {
		t.Fatal(err)
	}
	line[1] = forged(func(t *api.JoinToken) { t.Expires = time.Now().AddDate(-10, 0, 0) })
	machine.run(line...).wantExit(0)

	stranger := j.newHostMachine()
	stranger.run(line...).wantExit(1).wantStderr("the token was used: another machine has joined with it as node n2", "mesh node invite n2 --rejoin")
	machine.run(j.newJoinArgs("n3")...).wantExit(1).wantStderr("this machine is already node n2 of mesh lab", "hint: run mesh-host stop --services")
}

func TestConcurrentJoinsUseTokenOnce(t *testing.T) {
	j := newJoinableMesh(t, "127.0.0.1")
	line := j.newJoinArgs("n2")
	results := make([]result, 4)
	var running sync.WaitGroup
	for i := range results {
		machine := j.newHostMachine()
		running.Go(func() { results[i] = machine.run(line...) })
	}
	running.Wait()
	joined := 0
	for _, r := range results {
		if r.code == 0 {
			joined++
			continue
		}
		r.wantExit(1).wantStderr("another machine has joined with it as node n2")
	}
	if joined != 1 {
		t.Errorf("%d machines joined, want 1", joined)
	}
}

// `mesh-host join` stops the host and starts it again. Rejoining must also work if a service manager restarts
// the host first.
func TestRejoinUnderServiceManager(t *testing.T) {
	j := newJoinableMesh(t, "127.0.0.1")
	machine := j.newHostMachine()
	machine.run(j.newJoinArgs("n2")...).wantExit(0)
	machine.run("stop").wantExit(0)
	ctx, end := context.WithCancel(t.Context())
	var manager sync.WaitGroup
	manager.Go(func() {
		for ctx.Err() == nil {
			run := machine.command("run")
			if err := run.Start(); err != nil {
				t.Error(err)
				return
			}
			stop := context.AfterFunc(ctx, func() { _ = run.Process.Kill() })
			_ = run.Wait()
			stop()
		}
	})
	t.Cleanup(func() { end(); manager.Wait() })
	if err := host.WaitRunning(ctx, host.NewLayout(machine.root)); err != nil {
		t.Fatal(err)
	}
	machine.run(j.newJoinArgs("n2", "--rejoin")...).wantExit(0).wantStdout("the controller is receiving this node's reports")
}

// dropJoinResponses simulates a lost response. While onJoinResponse is set, the controller processes each
// join request, but the connection is aborted before the client gets a reply.
func (j *joinableMesh) dropJoinResponses(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		onResponse := j.onJoinResponse.Load()
		if onResponse == nil || r.URL.Path != api.NodeJoin.Path() {
			handler.ServeHTTP(w, r)
			return
		}
		handler.ServeHTTP(httptest.NewRecorder(), r)
		(*onResponse)()
		panic(http.ErrAbortHandler)
	})
}

func TestLongJoinResumesAfterKill(t *testing.T) {
	j := newJoinableMesh(t, "127.0.0.1")
	finishJoin := func(machine *hostMachine, line []string, node string) {
		t.Helper()
		machine.run(line...).wantExit(0).wantStdout("the controller is receiving this node's reports")
		var config host.Config
		if err := json.Unmarshal([]byte(machine.readFile("state/config.json")), &config); err != nil || config.Node != node {
			t.Errorf("configuration = %+v, %v, want node %s", config, err, node)
		}
		if state := j.Node(node).State; state == "never-heard" {
			t.Errorf("state of %s = %s, want a report", node, state)
		}
	}
	// Kill `mesh-host join` after 0, 1, 2 and more lines of output, with a new node
	// each time.
	names := []string{"n2", "n3", "n4", "n5", "n6", "n7"}
	for lines, node := range names {
		machine, line := j.newHostMachine(), j.newJoinArgs(node)
		done := machine.killAfterLines(lines, line...)
		finishJoin(machine, line, node)
		if done {
			break
		}
		if lines == len(names)-1 {
			t.Error("join prints more lines than this test covers; add node names")
		}
	}
	// Kill `mesh-host join` after the controller has registered the node, but before the response arrives.
	machine, line := j.newHostMachine(), j.newJoinArgs("n9")
	cmd := machine.command(line...)
	started, killed := make(chan struct{}), make(chan struct{})
	kill := func() { <-started; _ = cmd.Process.Kill(); close(killed) }
	j.onJoinResponse.Store(&kill)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	close(started)
	select {
	case <-killed:
	case <-time.After(testenv.Timeout):
		t.Fatal("timed out waiting for the join request")
	}
	j.onJoinResponse.Store(nil)
	_ = cmd.Wait()
	if node := j.Node("n9"); node.State != "never-heard" {
		t.Fatalf("node = %+v, want state never-heard", node)
	}
	finishJoin(machine, line, "n9")
}
