package cli

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func TestSSHFallbackDoesNotPromptWithoutATerminal(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\necho \"$@\" >&2; [ $1 = -G ]"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	a := &App{Stdin: strings.NewReader(""), Stderr: io.Discard}
	_, err := a.sshFallback(apiclient.ContextFile{SSH: "root@server.test", ControllerPort: 7405})(t.Context())
	if err == nil || !strings.Contains(err.Error(), "-oBatchMode=yes") {
		t.Errorf("error = %v, want ssh's arguments with -oBatchMode=yes", err)
	}
}
