package host

import (
	"log/slog"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/portaccess"
	"github.com/mesh-control/mesh/schema"
)

func TestPortRulesFollowTheDeclarationAndNotTheHost(t *testing.T) {
	machine := testenv.StartUnconnectedNeighbour(t)
	namespace, err := os.Open(strings.TrimPrefix(machine.CommandPrefix()[1], "--net="))
	if err != nil {
		t.Fatal(err)
	}
	defer namespace.Close()
	runtime.LockOSThread() // never unlocked, so the thread ends with the test
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	env := &environment{cfg: Config{Succession: true}, layout: Layout{Root: t.TempDir(), State: t.TempDir()}, log: slog.New(slog.DiscardHandler)}
	node := &nodeState{environment: env, releases: &lastGoodStore{}}
	var guard *portGuard
	restart := func() {
		guard = &portGuard{environment: env, node: node}
		guard.loadPortGuard(t.Context())
	}
	wantRules := func(when string, want bool) {
		t.Helper()
		guard.guardPorts(t.Context(), false)
		rules, err := machine.Command(t.Context(), "sh", "-ec", "nft list ruleset inet; iptables -t mangle -S").CombinedOutput()
		if status := guard.status.Load(); err != nil || status.Problem != "" || status.Serves != want {
			t.Fatalf("%s: error = %v, status = %+v; want no problem, and serves = %t", when, err, status, want)
		}
		for _, rule := range []string{"tcp dport 7700", "--dport 8080"} {
			if got := strings.Contains(string(rules), rule); got != want {
				t.Errorf("%s: a rule with %q exists = %t, want %t:\n%s", when, rule, got, want, rules)
			}
		}
	}
	declare := func(access portaccess.Ports) {
		node.declaration = &schema.Declaration{Resources: []schema.Resource{{
			ID: "shop/search", Networks: []string{"host"}, Ports: []schema.Port{{Container: 7700}, {Container: 8080}}, Labels: access.Label(nil),
		}}}
	}
	if out, err := machine.Command(t.Context(), "iptables", "-P", "INPUT", "DROP").CombinedOutput(); err != nil {
		t.Fatalf("deny by default: %v\n%s", err, out)
	}

	declare(portaccess.Ports{})
	restart()
	wantRules("with an earlier release's declaration", false)
	declare(portaccess.Ports{Internal: []portaccess.Server{{Port: 7700}}, Public: []portaccess.Server{{Port: 8080}}})
	wantRules("after a deploy", true)
	restart()
	wantRules("after a restart", true)
	guard.policy.Store(&admission.Policy{Closed: false})
	wantRules("after mesh network open", true)
	node.declaration = &schema.Declaration{}
	wantRules("after the removal", false)
}
