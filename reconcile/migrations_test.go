package reconcile

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

func TestEveryMigrationFileIsRegistered(t *testing.T) {
	t.Parallel()
	known, err := knownMigrations()
	if err != nil {
		t.Fatal(err)
	}
	type file struct{ name, sql string }
	registered := map[file]bool{}
	for _, migrations := range known {
		for _, m := range migrations {
			registered[file{path.Base(m.Name) + ".sql", m.SQL}] = true
		}
	}
	for _, root := range []string{".", "../catalogue", "../internal/work"} {
		found := 0
		err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if entry.IsDir() || !strings.Contains("/"+name, "/migrations/") {
				return nil
			}
			sql, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			found++
			if !registered[file{entry.Name(), string(sql)}] {
				t.Errorf("%s is in no list of migrations, so it is never applied", name)
			}
			return nil
		})
		if err != nil || found == 0 {
			t.Errorf("search of %s = %d files, %v; want some", root, found, err)
		}
	}
}
