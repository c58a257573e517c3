package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// createFIFOWithoutWriter creates a FIFO that has no writer until the test ends.
func createFIFOWithoutWriter(t *testing.T, path string) string {
	t.Helper()
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // unblock any remaining readers
		writer, err := os.OpenFile(path, os.O_RDWR, 0)
		if err = errors.Join(err, os.Remove(path)); err != nil {
			t.Error(err)
		}
		_ = writer.Close()
	})
	return path
}

func TestBlockedFileReadsTimeOut(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pipe := createFIFOWithoutWriter(t, filepath.Join(dir, "pipe"))
	extending := filepath.Join(dir, "compose.yaml")
	if err := os.WriteFile(extending, []byte("services: {web: {extends: {file: ./pipe, service: web}}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte("key"), 0o600); err != nil {
		t.Fatal(err)
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	o := &operator{t: t, context: filepath.Join(dir, "none")}
	for _, c := range []struct {
		command, want string
		code          int
	}{
		{"module import " + pipe + " --name web", "not a regular file", exitFailed},
		{"module import " + dir + " --name web", "not a regular file", exitFailed},
		{"module import " + extending + " --name web", pipe + ": not a regular file", exitFailed},
		{"secret give web key --node n1 --file " + pipe, "timed out waiting for the value from " + pipe, exitTimeout},
		{"repo credential https://forge.example/a.git --token-file " + pipe, "the value from " + pipe, exitTimeout},
		{"repo credential git@forge.example:a.git --ssh-key " + secret + " --known-hosts " + pipe, "timed out waiting for " + pipe, exitTimeout},
		{"repo hook https://forge.example/a.git --secret-file " + pipe, "the value from " + pipe, exitTimeout},
		{"status --context " + pipe, "timed out waiting for " + pipe, exitTimeout},
	} {
		words := strings.Fields(c.command)
		timeout := "1m" // a refusal must not race with the timeout
		if c.code == exitTimeout {
			timeout = "100ms"
			o.runWithInput(interrupted, "", nil, words...).wantExit(exitInterrupted)
		}
		o.run(append(words, "--timeout", timeout)...).wantExit(c.code).wantStderr(c.want)
	}
}
