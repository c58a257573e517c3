package registrytest

import (
	"bufio"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"os/exec"
	"testing"
)

// StartProgram starts mesh-registry and returns the registry and its process ID. The process stops when the
// test ends.
func StartProgram(t testing.TB, program string) (store *Registry, pid int) {
	t.Helper()
	id, dir := newServerCredentials(t, "127.0.0.1"), t.TempDir()
	public, err := x509.MarshalPKIXPublicKey(id.public)
	requireNoError(t, err)
	cmd := exec.Command(program, "--dir", dir, "--listen", "127.0.0.1:0",
		"--certificate", writeTempFile(t, "certificate.pem", id.certificate), "--key", writeTempFile(t, "key.pem", id.key),
		"--token-key", writeTempFile(t, "token.pem", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})))
	stderr, err := cmd.StderrPipe()
	requireNoError(t, err)
	requireNoError(t, cmd.Start())
	lines, ended := bufio.NewReader(stderr), make(chan struct{})
	first, err := lines.ReadBytes('\n')
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, lines)
		_ = cmd.Wait() // fails because the cleanup kills the process
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-ended
	})
	var startup struct{ Addresses []string }
	if err != nil || json.Unmarshal(first, &startup) != nil || len(startup.Addresses) == 0 {
		t.Fatalf("%s logged %q, want its listen addresses", program, first)
	}
	return id.newRegistry(dir, startup.Addresses), cmd.Process.Pid
}
