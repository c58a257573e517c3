package controlplane

import (
	"maps"
	"testing"
)

func TestPortableSettings(t *testing.T) {
	const first = "http://10.0.0.1:7407/go-proxy"
	for _, c := range []struct{ in, want map[string]string }{
		{map[string]string{"engine-socket": "/run/podman.sock", "network": "on"}, map[string]string{"network": "on"}},
		{map[string]string{"hooks": "10.0.0.1:9000"}, map[string]string{"hooks": "10.0.0.2:9000"}},
		{map[string]string{"hooks": "127.0.0.1:9000"}, map[string]string{"hooks": "127.0.0.1:9000"}},
		{
			map[string]string{"go-proxy": first + ",https://proxy.golang.org,direct"},
			map[string]string{"go-proxy": "https://proxy.golang.org|" + first + "|direct"},
		},
		{map[string]string{"go-proxy": first + ",https://go.example.org"}, map[string]string{"go-proxy": "https://go.example.org|" + first}},
		{map[string]string{"go-proxy": first + ",off"}, map[string]string{"go-proxy": first + "|off"}},
		{map[string]string{"go-proxy": "https://go.example.org,direct"}, map[string]string{"go-proxy": "https://go.example.org,direct"}},
	} {
		if got := portableSettings(c.in, "10.0.0.1", "10.0.0.2"); !maps.Equal(got, c.want) {
			t.Errorf("portableSettings(%v) = %v, want %v", c.in, got, c.want)
		}
	}
}
