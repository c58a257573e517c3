package host

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"
)

func TestExplainListening(t *testing.T) {
	for _, c := range []struct {
		addresses, want string
		otherPort       int
	}{
		{"0.0.0.0:8080 127.0.0.1:9000", "", 0},
		{"127.0.0.11:41000", "", 0},
		{"127.0.0.1:8080 0.0.0.0:9090", "port 8080 of loopback only", 0},
		{"0.0.0.0:3000 [::]:3000", "listens on port 3000, but not on port 8080", 3000},
		{"[::]:5000 0.0.0.0:3000 127.0.0.11:41000", "listens on ports 3000, 5000, but not on port 8080", 3000},
		{"127.0.0.1:9229 127.0.0.1:3000", "ports 3000, 9229 of loopback only", 0},
		{"[::1]:3000", "port 3000 of loopback only, and must listen on 0.0.0.0:8080", 0},
	} {
		var addresses []netip.AddrPort
		for address := range strings.FieldsSeq(c.addresses) {
			addresses = append(addresses, netip.MustParseAddrPort(address))
		}
		got, otherPort := explainListening(addresses, []int{8080})
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") || otherPort != c.otherPort {
			t.Errorf("%s: cause = %q and port %d, want %q and port %d", c.addresses, got, otherPort, c.want, c.otherPort)
		}
	}
}

func TestFailedCheckWithoutARouteNamesTheListeningPorts(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	check := &healthCheck{Path: "/", Port: 1}
	err = notHealthyError(runState{networkPID: os.Getpid()}, time.Second, errors.New("connection refused"), check)
	if want := "it listens on port"; !strings.Contains(err.Error(), want) {
		t.Errorf("error = %q, want it to contain %q", err, want)
	}
}
