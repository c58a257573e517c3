package engine

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestPullNamesZstdOnAnOldDocker(t *testing.T) {
	for version, want := range map[string]bool{"20.10.24+dfsg1": true, "26.1.5": false} {
		socket := filepath.Join(t.TempDir(), "s")
		listener, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Api-Version", "1.41")
			fmt.Fprintf(w, `{"Version": %q, "errorDetail": {"message": "failed to register layer: archive/tar: invalid tar header"}}`, version)
		}))
		e, err := Open("unix://" + socket)
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		if err := e.Pull(t.Context(), "example.org/app:1"); err == nil || strings.Contains(err.Error(), "zstd") != want {
			t.Errorf("Docker %s: err = %v, want zstd named: %t", version, err, want)
		}
	}
}

func TestPullIsRepeatedIfPodmanLosesALayer(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var pulls atomic.Int32
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if r.Method == http.MethodPost && pulls.Add(1) == 1 {
			fmt.Fprint(w, `{"errorDetail": {"message": "committing the finished image: creating image: layer not known"}}`)
		}
	}))
	e, err := Open("unix://" + socket)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	if err := e.Pull(t.Context(), "example.org/app:1"); err != nil {
		t.Fatal(err)
	}
	if got := pulls.Load(); got != 2 {
		t.Errorf("pulls = %d, want 2", got)
	}
}

// serveEngine returns the address of an engine that responds to every request with the same body.
func serveEngine(t *testing.T, body string) string {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		fmt.Fprint(w, body)
	}))
	return "unix://" + socket
}

func TestPullKeepsDockersRefusalOfHTTP(t *testing.T) {
	const cause = "server gave HTTP response to HTTPS client"
	e, err := Open(serveEngine(t, `{"errorDetail": {"message": "`+cause+`"}}`))
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	want := cause + "; " + AllowLoopbackRemedy
	if err := e.Pull(t.Context(), "127.0.0.1:5055/app:1"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("err = %v, want %q", err, want)
	}
}

func TestRefusesLoopback(t *testing.T) {
	for name, c := range map[string]struct {
		info string
		want bool
	}{
		"default":    {`{"RegistryConfig": {"InsecureRegistryCIDRs": ["::1/128", "127.0.0.0/8"]}}`, false},
		"empty list": {`{"RegistryConfig": {"IndexConfigs": {"docker.io": {"Secure": true}}}}`, true},
		"others":     {`{"RegistryConfig": {"InsecureRegistryCIDRs": ["10.0.0.0/8"], "IndexConfigs": {"10.0.0.1:5000": {}}}}`, true},
		"named":      {`{"RegistryConfig": {"IndexConfigs": {"127.0.0.1:5055": {"Secure": false}}}}`, false},
		"Podman":     {`{"RegistryConfig": {}, "Components": [{"Name": "Podman Engine"}]}`, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := RefusesLoopback(t.Context(), serveEngine(t, c.info)); got != c.want {
				t.Errorf("RefusesLoopback = %t, want %t", got, c.want)
			}
		})
	}
}
