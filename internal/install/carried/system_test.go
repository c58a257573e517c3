package carried

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestUnpackedSystemHasTheLibrariesThatLddLists(t *testing.T) {
	t.Parallel()
	const program = "/usr/bin/ls"
	listed, err := System{}.sharedLibraries(t.Context(), []string{program})
	if err != nil {
		t.Fatal(err)
	}
	system := System{Root: t.TempDir()}
	for _, dir := range []string{"lib", "lib64"} {
		if err := os.Symlink("usr/"+dir, filepath.Join(system.Root, dir)); err != nil {
			t.Fatal(err)
		}
	}
	unpacked := func(name string) string { return system.localPath("/" + mergedUsrPath(name)) }
	libc := listed[slices.IndexFunc(listed, func(name string) bool { return path.Base(name) == "libc.so.6" })]
	for _, name := range append(listed, program) {
		for _, at := range []string{unpacked(name), unpacked(path.Join(path.Dir(libc), path.Base(name)))} {
			if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.Symlink(name, at); err != nil && !os.IsExist(err) {
				t.Fatal(err)
			}
		}
	}
	found, err := system.sharedLibraries(t.Context(), []string{program})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range listed {
		if !slices.ContainsFunc(found, func(name string) bool { return mergedUsrPath(name) == mergedUsrPath(want) }) {
			t.Errorf("libraries = %v, want them to include %s", found, want)
		}
	}

	if err := os.Remove(unpacked(libc)); err != nil {
		t.Fatal(err)
	}
	if _, err := system.sharedLibraries(t.Context(), []string{program}); err == nil || !strings.Contains(err.Error(), "libc.so.6 is missing") {
		t.Errorf("error = %v, want it to name the library that only this machine has", err)
	}
}
