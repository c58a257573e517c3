package carried

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGoRootFollowsLinksThatLeaveIt(t *testing.T) {
	t.Parallel()
	actual, err := commandOutput(t.Context(), "go", "env", "GOROOT")
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	linkAndCheck := func(names ...string) error {
		for _, name := range names {
			if err := os.Symlink(filepath.Join(strings.TrimSpace(actual), name), filepath.Join(root, name)); err != nil {
				t.Fatal(err)
			}
		}
		image := System{}.newImageFiles()
		if err := image.addGoRoot(root, "."); err != nil {
			t.Fatal(err)
		}
		return image.checkGoCanCompile(t.Context())
	}
	if linkAndCheck("bin", "pkg", "lib", "VERSION", "go.env") == nil {
		t.Error("a toolchain without the standard library passed the check")
	}
	if err := linkAndCheck("src"); err != nil {
		t.Error(err)
	}
}

func TestBrokerIsNamedAfterItsVersion(t *testing.T) {
	t.Parallel()
	image := Image{Reference: brokerReference("/usr/lib/rabbitmq/lib/rabbitmq_server-4.0.5/sbin")}
	if got, want := image.LocalName(), "local.mesh/rabbitmq:4.0-management"; got != want || image.InstalledName() != InstalledBroker {
		t.Errorf("names = %q, %q, want %q, %q", got, image.InstalledName(), want, InstalledBroker)
	}
}
