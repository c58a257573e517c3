package dirsync

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func putFile(t *testing.T, dir, name, content string) {
	t.Helper()
	name = filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestNestedLinkKeepsEveryWrite(t *testing.T) {
	for name, tt := range map[string]struct{ outer, inner, want string }{
		"written in the outer directory": {"outer", "", "outer"},
		"written in the inner directory": {"", "inner", "inner"},
		"written in both":                {"outer", "inner", "inner"},
	} {
		t.Run(name, func(t *testing.T) {
			source, project := t.TempDir(), t.TempDir()
			n := Nested{Outer: project + "/storage", Below: "public", Inner: project + "/storage%2Fpublic"}
			putFile(t, source, "public/index.json", "committed")
			for from, to := range map[string]string{source: n.Outer, source + "/public": n.Inner} {
				if err := Sync(from, to); err != nil {
					t.Fatal(err)
				}
			}
			if tt.outer != "" {
				putFile(t, n.Outer, "public/index.json", tt.outer)
			}
			if tt.inner != "" {
				putFile(t, n.Inner, "index.json", tt.inner)
			}
			_, err := n.Link(true)
			if wantConflict := tt.outer != "" && tt.inner != ""; wantConflict != (err != nil) || (wantConflict && !strings.Contains(err.Error(), "index.json")) {
				t.Errorf("Link() = %v, want a conflict: %v", err, wantConflict)
			}
			if got, _ := os.ReadFile(n.Inner + "/index.json"); string(got) != tt.want {
				t.Errorf("content = %q, want %q", got, tt.want)
			}
		})
	}
}

func TestNestedLinkLeavesEachDirectoryItsOwnFile(t *testing.T) {
	project := t.TempDir()
	n := Nested{Outer: project + "/storage", Below: "public", Inner: project + "/storage%2Fpublic"}
	for _, name := range []string{"db", "db-wal", "dir/file", "new"} {
		putFile(t, n.Outer, "public/"+name, "outer")
	}
	putFile(t, n.Inner, "db", "inner")
	putFile(t, n.Inner, "dir", "inner")
	conflicts, err := n.Link(false)
	if want := "db dir"; err != nil || strings.Join(conflicts, " ") != want {
		t.Fatalf("Link() = %q, %v, want %q", conflicts, err, want)
	}
	for name, want := range map[string]string{
		n.Inner + "/db": "inner", n.Inner + "/db-wal": "", n.Inner + "/dir": "inner", n.Inner + "/new": "outer",
		n.Outer + "/public/db": "outer", n.Outer + "/public/db-wal": "outer", n.Outer + "/public/dir/file": "outer",
	} {
		if got, _ := os.ReadFile(name); string(got) != want {
			t.Errorf("content of %s = %q, want %q", name, got, want)
		}
	}
}

func TestRenamedDirectoryKeepsItsRecords(t *testing.T) {
	source, project := t.TempDir(), t.TempDir()
	if err := os.Symlink(project+"/html", project+"/public"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"html", "public"} {
		putFile(t, source, "index.html", name)
		if err := Sync(source, project+"/"+name); err != nil {
			t.Fatal(err)
		}
	}
	if got, _ := os.ReadFile(project + "/public/index.html"); string(got) != "public" {
		t.Errorf("content = %q, want the new version", got)
	}
}
