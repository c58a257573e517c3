package engine

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"testing"
)

// startProxy starts a child process with the given name and a proxy's arguments.
func startProxy(t *testing.T, name, port string) *exec.Cmd {
	t.Helper()
	proxy := exec.Command("sh", "-c", "echo; read line", "-host-port", port)
	proxy.Args[0] = name
	_, _ = proxy.StdinPipe() // neither fails before Start
	output, _ := proxy.StdoutPipe()
	if err := proxy.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = proxy.Process.Kill()
		_ = proxy.Wait()
	})
	if _, err := output.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return proxy
}

func TestLeakedPortsAreThoseOfTheDaemonsProxiesWithoutAContainer(t *testing.T) {
	startProxy(t, "/usr/sbin/docker-proxy", "9400")
	startProxy(t, "/usr/sbin/docker-proxy", "9401")
	startProxy(t, "/usr/sbin/docker-proxy", "9401") // for IPv6
	startProxy(t, "other", "9402")
	stopping := startProxy(t, "/usr/sbin/docker-proxy", "9403")

	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.44") })
	mux.HandleFunc("/{v}/containers/json", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"Id": "starting"}, {"Id": "stopping"}, {"Id": "removed"}]`)
	})
	mux.HandleFunc("/{v}/containers/starting/json", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"NetworkSettings": {"Ports": {"80/tcp": [{"HostPort": "9400"}]}}}`)
	})
	mux.HandleFunc("/{v}/containers/stopping/json", func(w http.ResponseWriter, _ *http.Request) {
		_ = stopping.Process.Kill()
		_, _ = stopping.Process.Wait()
		fmt.Fprint(w, `{"NetworkSettings": {}}`)
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	e, err := Open("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()

	if got, err := e.LeakedPorts(t.Context(), os.Getpid()); err != nil || !slices.Equal(got, []int{9401}) {
		t.Errorf("leaked ports = %v, %v; want 9401", got, err)
	}
	if got, err := e.LeakedPorts(t.Context(), os.Getppid()); err != nil || len(got) > 0 {
		t.Errorf("leaked ports of another daemon = %v, %v; want none", got, err)
	}
	server.Close()
	if got, err := e.LeakedPorts(t.Context(), os.Getpid()); err == nil || len(got) > 0 {
		t.Errorf("leaked ports of an unreachable engine = %v, %v; want only an error", got, err)
	}
}
