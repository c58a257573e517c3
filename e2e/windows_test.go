//go:build platforms

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestWindowsCLIUploadsTheSameSnapshotAsLinux(t *testing.T) {
	l := meshWithIngress(t)
	prepare := exec.CommandContext(t.Context(), "sh", "-ec",
		`GOOS=windows GOARCH=amd64 go build -trimpath -o "$0" ../cmd/mesh; ../scripts/debian-root trixie wine64`, filepath.Join(shared.dir, "mesh.exe"))
	prepare.Stderr = t.Output()
	root, err := prepare.Output()
	if err != nil {
		t.Fatalf("build mesh.exe and a Debian 13 system with Wine: %v", err)
	}
	if err := os.Symlink(strings.TrimSpace(string(root)), filepath.Join(shared.dir, "wine-root")); err != nil {
		t.Fatal(err)
	}
	l.runScript("windows")
}
