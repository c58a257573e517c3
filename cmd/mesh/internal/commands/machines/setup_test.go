package machines

import (
	"maps"
	"testing"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

func TestSetupConvertsAnInternationalDomain(t *testing.T) {
	t.Parallel()
	s := &ServerSetup{App: &cli.App{Yes: true}, dir: "/srv/mesh", domain: "Bücher.Example"}
	const want = "xn--bcher-kva.example"
	if err := s.checkFlags(&cobra.Command{}, "root@server.test"); err != nil || s.domain != want {
		t.Errorf("domain = %q, %v; want %q", s.domain, err, want)
	}
}

func TestSetupBehindAProxyKeepsTheOwnersSettings(t *testing.T) {
	s := &ServerSetup{behindProxy: true}
	settings := s.ingressSettings(map[string]string{"trusted-proxies": "cloudflare"})
	want := map[string]string{
		"pass-controller": "true", "http-port": "7480", "https-port": "7483", "public-port": "443",
		"trusted-proxies": "cloudflare,127.0.0.1", "proxy-protocol": "127.0.0.1",
	}
	if !maps.Equal(settings, want) {
		t.Errorf("settings = %v, want %v", settings, want)
	}
	settings["http-port"] = "8080"
	for _, s.behindProxy = range []bool{true, false} {
		if again := s.ingressSettings(settings); !maps.Equal(again, settings) {
			t.Errorf("settings of a repeated setup = %v, want %v", again, settings)
		}
	}
}
