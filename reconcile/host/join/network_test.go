package join

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestChooseAddresses(t *testing.T) {
	const local, public = "127.0.0.1", "203.0.113.9"
	token := api.JoinToken{Public: "203.0.113.1:7405"}
	for name, c := range map[string]struct {
		machine    Machine
		token      api.JoinToken
		controller string
		want       string // address, public address, remote, failed
	}{
		"same network":            {Machine{PublicAddress: public}, token, "10.0.0.5:7405", "127.0.0.1 203.0.113.9 false false"},
		"through the public one":  {Machine{}, token, "203.0.113.1:7405", "127.0.0.1  true false"},
		"public one as --address": {Machine{Address: public}, token, "10.0.0.5:7405", "127.0.0.1 203.0.113.9 true false"},
		"both are public":         {Machine{Address: public, PublicAddress: public}, token, "10.0.0.5:7405", "203.0.113.9 203.0.113.9 false true"},
	} {
		in, err := c.machine.chooseAddresses(c.token, route{c.controller, local}, host.Config{})
		if got := fmt.Sprintf("%s %s %t %t", in.Address, in.PublicAddress, in.Remote, err != nil); got != c.want {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, c.want)
		}
	}
}

func TestCheckServerPortsNamesOnlyTheClosedPort(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, open, _ := net.SplitHostPort(listener.Addr().String())
	_, closed, _ := net.SplitHostPort(testenv.FreeAddress(t))
	joined := &Joined{server: "127.0.0.1", token: api.JoinToken{Ports: open}}
	if warning := joined.CheckServerPorts(t.Context()); warning != "" {
		t.Errorf("warning = %q, want none", warning)
	}
	joined.token.Ports += " " + closed
	if warning, want := joined.CheckServerPorts(t.Context()), "allow TCP port "+closed+" in"; !strings.Contains(warning, want) {
		t.Errorf("warning = %q, want %q", warning, want)
	}
}
