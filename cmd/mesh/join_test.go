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
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestAMachineJoinsWithOneLineAndRunsWhatItIsGiven(t *testing.T) {
	address, own, in := elsewhere(t)
	j := newJoinable(t, address)
	pasted := j.line("n2", "--label", "rack=b")
	line := []string{"join", strings.Fields(pasted)[1]}
	if _, visible, piped := strings.Cut(pasted, " | "); !piped || strings.Contains(visible, line[1]) {
		t.Errorf("the token would stand on a command line: %s", pasted)
	}
	two := j.newcomer(in...)
	two.paste(pasted).exits(0).says("joining mesh lab", "knows this machine as node n2 at "+own, "the controller hears its reports")
	if node := j.Node("n2"); node.Address != own || node.Labels["rack"] != "b" || node.LastReport.IsZero() {
		t.Errorf("node %+v", node)
	}
	j.site("n2", "first")
	j.run("push", "--behind", "-y").exits(exitDone).says("n2    1           applied")
	if text := two.file("srv/site/index.html"); text != "first" {
		t.Errorf("the machine has %q", text)
	}

	// Once more changes nothing, not even the process.
	before := two.file("state/config.json") + two.file("state/host.pid")
	two.run(line...).exits(0).says("the controller hears its reports")
	if two.file("state/config.json")+two.file("state/host.pid") != before {
		t.Error("joining again changed something")
	}
	two.run("stop").exits(0)
	two.run(line...).exits(0).says("runs, log")

	// Forgotten and invited again, it is as new, whatever it remembers.
	j.run("node", "forget", "n2", "-y").exits(exitDone)
	reconciletest.Until(t, "it says that it was cut off, and what helps", func() bool {
		said := two.run("status").exits(0).stdout
		return strings.Contains(said, "refuses this machine's account") && strings.Contains(said, "mesh node invite n2 --rejoin")
	})
	two.run(line...).exits(1).warns("has forgotten the node since", "hint: mesh node invite n2")
	two.run(j.invite("n2")...).exits(0)
	j.site("n2", "second")
	j.run("push", "--behind", "-y").exits(exitDone).says("applied")
	if text := two.file("srv/site/index.html"); text != "second" {
		t.Errorf("the machine that was forgotten has %q", text)
	}
}

func TestS1_110_AfterARejoinTheFileHasAnotherValueAndTheMachineBeforeIsCutOff(t *testing.T) {
	j := newJoinable(t, "127.0.0.1")
	account := func() string {
		info, err := j.Config.Admin.Account(t.Context(), bus.NodeName("n2"))
		if err != nil {
			t.Fatal(err)
		}
		return info.PasswordHash
	}
	one, other := j.newcomer(), j.newcomer()
	one.run(j.invite("n2", "--label", "rack=a", "--label", "disk=ssd")...).exits(0)
	j.site("n2", "text")
	j.run("push", "--behind", "-y").exits(exitDone).says("applied")
	value, former := one.file("etc/mesh/site/key"), account()

	other.run(j.invite("n2", "--rejoin", "--label", "rack=b")...).exits(0)
	j.run("push", "--behind", "-y").exits(exitDone).says("applied")
	if fresh := other.file("etc/mesh/site/key"); fresh == "" || fresh == value {
		t.Errorf("the secret was not made anew: %d bytes", len(fresh))
	}
	if other.file("srv/site/index.html") != "text" || one.file("etc/mesh/site/key") != value {
		t.Error("the new machine lacks what the node runs, or the one before has changed")
	}
	if account() == former {
		t.Error("the machine before keeps its account")
	}
	if labels := j.Node("n2").Labels; labels["rack"] != "b" || labels["disk"] != "ssd" {
		t.Errorf("labels %v", labels)
	}
}

// keeper gives a new machine n2 a module that is nothing but a directory and secrets of its own.
func keeper(t *testing.T, secrets map[string]schema.OwnSecret) (*joinable, *newcomer) {
	t.Helper()
	j := newJoinable(t, "127.0.0.1")
	machine := j.newcomer()
	machine.run(j.invite("n2")...).exits(0)
	j.Hold(built("keeper", "1", func(m *schema.Manifest) {
		m.Artifacts, m.OwnSecrets = nil, secrets
		m.Resources = []schema.Resource{{ID: "data", Type: schema.TypeDirectory, Path: "/srv/keeper"}}
	}))
	j.run("assign", "keeper", "--node", "n2").exits(exitDone)
	return j, machine
}

func TestS1_104_AnOwnSecretLandsAtItsPathUnderAnyLegalName(t *testing.T) {
	secrets := map[string]schema.OwnSecret{}
	for i, name := range []string{"a", "secret", "super-user-2", strings.Repeat("n", 63)} {
		secrets[name] = schema.OwnSecret{Path: fmt.Sprintf("/etc/mesh/keeper/%d/value", i)}
	}
	j, machine := keeper(t, secrets)
	j.run("push", "--behind", "-y").exits(exitDone).says("applied")
	values := map[string]bool{}
	for name, secret := range secrets {
		value := machine.file(secret.Path)
		if len(value) != 43 || values[value] {
			t.Errorf("%s: %d bytes, or those of another", name, len(value))
		}
		values[value] = true
	}
}

func TestS1_116_AGivenValueReachesTheNodeUnchanged(t *testing.T) {
	const licence = "\n two lines,\r\n\x00\xff and no end of line \n\n"
	j, machine := keeper(t, map[string]schema.OwnSecret{
		"licence": {Path: "/etc/mesh/keeper/licence", Given: true}, "copy": {Path: "/etc/mesh/keeper/copy", Given: true},
	})
	j.runWith(t.Context(), licence, nil, "secret", "give", "keeper", "licence", "--node", "n2").exits(exitDone)
	file := filepath.Join(t.TempDir(), "licence")
	if err := os.WriteFile(file, []byte(licence), 0o600); err != nil {
		t.Fatal(err)
	}
	j.run("secret", "give", "keeper", "copy", "--node", "n2", "--file", file).exits(exitDone)
	j.run("push", "--behind", "-y").exits(exitDone).says("applied")
	for _, name := range []string{"licence", "copy"} {
		if text := machine.file("etc/mesh/keeper/" + name); text != licence {
			t.Errorf("%s is %q on the node", name, text)
		}
	}
	j.run("secret", "give", "keeper", "licence", licence, "--node", "n2").exits(exitUsage)
}

func TestAnInvitationIsRefusedWithTheCommandThatHelps(t *testing.T) {
	j := newJoinable(t, "127.0.0.1")
	j.Join("n1")
	away := j.Machine("n8")
	reconciletest.Do(j.Mesh, api.NodeAdd, away.Keys)
	j.run("node", "show", "n8").exits(exitDone).says("its host has never reported; the broker has no account for it")
	j.run("node", "invite", "n1").exits(exitFailed).warns("another machine is recorded as node n1", "mesh node invite n1 --rejoin", "mesh node forget n1")
	j.run("node", "invite", "n7", "--rejoin").exits(exitFailed).warns("there is no node n7", "hint: mesh node invite n7")
	j.run("node", "invite", "n.7").exits(exitUsage).warns(`node name "n.7" must match`)

	line := j.invite("n2")
	token, err := api.ParseJoinToken(line[1])
	if err != nil {
		t.Fatal(err)
	}
	forged := func(change func(*api.JoinToken)) string {
		other := token
		change(&other)
		return other.String()
	}
	machine := j.newcomer()
	refused := func(what, token string, words ...string) {
		t.Helper()
		t.Log(what)
		machine.run("join", token).exits(1).warns(words...)
	}
	refused("a token cut short", line[1][:len(line[1])-3], "cut short or altered", "mesh node invite")
	refused("an altered token", strings.Replace(line[1], line[1][40:44], "AAAA", 1), "cut short or altered")
	refused("a forged nonce", forged(func(t *api.JoinToken) { t.Nonce = "x" }), "did not make this token for node n2", "hint: mesh node invite n2")
	refused("a token for another node", forged(func(t *api.JoinToken) { t.Node = "n3" }), "did not make this token for node n3")
	refused("a name with a dot", forged(func(t *api.JoinToken) { t.Node = "n2.x" }), `node name "n2.x" must match`)
	refused("a controller that is not there", forged(func(t *api.JoinToken) { t.URL = "https://127.0.0.1:1" }), "does not answer", "hint: see that this machine reaches that address")
	// "i/o timeout" is the command's own deadline; the kernel would give up only after minutes.
	blackhole := "https://" + testenv.Blackhole(t)
	refused("an address that drops packets", forged(func(t *api.JoinToken) { t.URL = blackhole }), "does not answer", "i/o timeout")

	// The machine's clock has no say: only the controller's.
	if _, err := j.Pool.Exec(t.Context(), `UPDATE mesh.invitations SET expires_at = mesh.mesh_now() - interval '1 second'`); err != nil {
		t.Fatal(err)
	}
	refused("an expired token", forged(func(t *api.JoinToken) { t.Expires = time.Now().AddDate(10, 0, 0) }), "expired at", "hint: mesh node invite n2")
	line = j.invite("n2")
	refused("one that a newer has replaced", token.String(), "has made a newer one")
	if token, err = api.ParseJoinToken(line[1]); err != nil {
		t.Fatal(err)
	}
	line[1] = forged(func(t *api.JoinToken) { t.Expires = time.Now().AddDate(-10, 0, 0) })
	machine.run(line...).exits(0)

	stranger := j.newcomer()
	stranger.run(line...).exits(1).warns("the token was used: another machine has joined with it as node n2", "mesh node invite n2 --rejoin")
	machine.run(j.invite("n3")...).exits(1).warns("this machine is node n2 of mesh lab already", "hint: mesh-host stop --services")
}

func TestOfTwoMachinesWithOneTokenOneJoins(t *testing.T) {
	j := newJoinable(t, "127.0.0.1")
	line := j.invite("n2")
	results := make([]result, 4)
	var running sync.WaitGroup
	for i := range results {
		machine := j.newcomer()
		running.Go(func() { results[i] = machine.run(line...) })
	}
	running.Wait()
	joined := 0
	for _, r := range results {
		if r.code == 0 {
			joined++
			continue
		}
		r.exits(1).warns("another machine has joined with it as node n2")
	}
	if joined != 1 {
		t.Errorf("%d machines joined", joined)
	}
}

// Where a service manager runs the host, joining anew leaves it to that.
func TestAHostUnderAServiceManagerJoinsAnew(t *testing.T) {
	j := newJoinable(t, "127.0.0.1")
	machine := j.newcomer()
	machine.run(j.invite("n2")...).exits(0)
	machine.run("stop").exits(0)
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
	machine.run(j.invite("n2", "--rejoin")...).exits(0).says("the controller hears its reports")
}

// losing lets a test take the answer to a machine that joins away, when the controller has
// already done everything.
func (j *joinable) losing(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answered := j.answered.Load()
		if answered == nil || r.URL.Path != api.NodeJoin.Path() {
			handler.ServeHTTP(w, r)
			return
		}
		handler.ServeHTTP(httptest.NewRecorder(), r)
		(*answered)()
		panic(http.ErrAbortHandler)
	})
}

func TestKilledAnywhereItJoinsWithTheSameLine(t *testing.T) {
	j := newJoinable(t, "127.0.0.1")
	ends := func(machine *newcomer, line []string, node string) {
		t.Helper()
		machine.run(line...).exits(0).says("the controller hears its reports")
		var config host.Config
		if err := json.Unmarshal([]byte(machine.file("state/config.json")), &config); err != nil || config.Node != node {
			t.Errorf("configuration %+v: %v", config, err)
		}
		if state := j.Node(node).State; state == "never-heard" {
			t.Errorf("%s is %s", node, state)
		}
	}
	// After each line that it prints.
	names := []string{"n2", "n3", "n4", "n5", "n6", "n7"}
	for lines, node := range names {
		machine, line := j.newcomer(), j.invite(node)
		done := machine.killed(lines, line...)
		ends(machine, line, node)
		if done {
			break
		}
		if lines == len(names)-1 {
			t.Error("it prints more lines than the test kills it at")
		}
	}
	// And when the controller has made it a node, and it does not know yet.
	machine, line := j.newcomer(), j.invite("n9")
	cmd := machine.command(line...)
	killed := make(chan struct{})
	kill := func() { _ = cmd.Process.Kill(); close(killed) }
	j.answered.Store(&kill)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-killed:
	case <-time.After(reconciletest.Patience):
		t.Fatal("it asked for nothing")
	}
	j.answered.Store(nil)
	_ = cmd.Wait()
	if node := j.Node("n9"); node.State != "never-heard" {
		t.Fatalf("the controller holds %+v", node)
	}
	ends(machine, line, "n9")
}
