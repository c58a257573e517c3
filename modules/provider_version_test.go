package modules_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestProviderRefusesDataOfAnotherVersion(t *testing.T) {
	t.Parallel()
	p := startProvider(t, "redis")
	p.grant("shop", 1)
	p.stop(syscall.SIGTERM)
	p.stop = func(syscall.Signal) {}
	file := filepath.Join(p.data, "server-version")
	recorded, err := os.ReadFile(file)
	p.check(err)
	p.check(os.WriteFile(file, []byte("99.0\n"), 0o600))
	want := "the data is for version 99.0, and this image has redis-server " + strings.TrimSpace(string(recorded))
	if _, err := p.tryTool("", "serve", "--grants", p.grants, "--listen=invalid"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
