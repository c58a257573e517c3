package main

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.RunChildIfRequested(map[string]func(...string) error{"ingress": func(...string) error { main(); return nil }})
	testenv.Run(m)
}

func TestSuccessorKeepsThePortOfAStoppedOrKilledProcess(t *testing.T) {
	dir, address := t.TempDir(), testenv.FreeAddress(t)
	ready := func(process *exec.Cmd) bool {
		t.Setenv("MAINPID", fmt.Sprint(process.Process.Pid))
		check := rootCommand()
		check.SetArgs([]string{"check", "--dir", dir})
		return check.Execute() == nil
	}
	start := func() *exec.Cmd {
		var stderr testenv.Buffer
		process := testenv.Child(t, "ingress", "--dir", dir, "--http", address, "--https", "127.0.0.1:0", "--metrics=", "--trusted-proxies=")
		process.Stderr = &stderr
		if err := process.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			process.Process.Kill()
			process.Wait()
		})
		testenv.Eventually(t, time.Minute, "the ingress is ready", func() bool { return ready(process) }, stderr.String)
		return process
	}
	stopped, killed, _ := start(), start(), start()
	killed.Process.Kill()
	killed.Wait()
	stopped.Process.Signal(syscall.SIGTERM)
	if err := stopped.Wait(); err != nil || ready(stopped) {
		t.Fatalf("after SIGTERM: exit = %v, ready = %t", err, ready(stopped))
	}

	if err := (control.Client{Dir: dir}).SetTable(t.Context(), control.Table{ACMEThumbprint: "key"}); err != nil {
		t.Fatal(err)
	}
	response, err := http.Get("http://" + address + "/.well-known/acme-challenge/token")
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("response = %v, %v, want 200", response, err)
	}
	response.Body.Close()
}

func TestParseNetworks(t *testing.T) {
	networks, err := parseNetworks("10.0.0.0/8, 192.0.2.1,::1")
	if got, want := fmt.Sprint(networks), "[10.0.0.0/8 192.0.2.1/32 ::1/128]"; err != nil || got != want {
		t.Errorf("networks = %s, %v, want %s", got, err, want)
	}
	if _, err := parseNetworks("10.0.0.0/8,balancer"); err == nil || !strings.Contains(err.Error(), `"balancer"`) {
		t.Errorf("error = %v, want one that names the bad entry", err)
	}
}

func TestParseForwardedHeaders(t *testing.T) {
	names, err := parseForwardedHeaders("x-forwarded-host, X-Forwarded-Prefix")
	if got, want := fmt.Sprint(names), "[X-Forwarded-Host X-Forwarded-Prefix]"; err != nil || got != want {
		t.Errorf("names = %s, %v, want %s", got, err, want)
	}
	for _, name := range []string{"Host", "X-Forwarded-*", "X_Forwarded_Host"} {
		if _, err := parseForwardedHeaders(name); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("error = %v, want one that names %s", err, name)
		}
	}
}
