package dirsync

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/project/mountdata"
)

func TestSyncLeavesDataAlone(t *testing.T) {
	t.Parallel()
	const list, seed, local = mountdata.ListFile, "SQLite format 3\x00seed", "SQLite format 3\x00local"
	for name, c := range map[string]struct {
		first, written tree
		deleted        string // by the container
		second, want   tree
	}{
		"database with writes in its journal": {
			first: tree{"store": seed, "code": "1"}, written: tree{"store-wal": "orders"}, second: tree{"store": local, "code": "2"},
			want: tree{"store": seed, "store-wal": "orders", "code": "2"},
		},
		"database changed on both sides": {first: tree{"a.db": ""}, written: tree{"a.db": seed}, second: tree{"a.db": local}, want: tree{"a.db": seed}},
		"database removed locally":       {first: tree{"db/a.db": seed}, want: tree{"db/a.db": seed}},
		"local journal":                  {first: tree{"a.db": seed}, second: tree{"a.db": seed, "a.db-wal": "local"}, want: tree{"a.db": seed}},
		"new database": {
			first: tree{"code": "1"}, second: tree{"a.db": seed, "a.db-wal": "rows"}, want: tree{"a.db": seed, "a.db-wal": "rows"},
		},
		"directory of a server": {
			first: tree{"pg/PG_VERSION": "17", "pg/base/1": "a"}, second: tree{"pg/PG_VERSION": "17", "pg/base/1": "b", "pg/pg_wal/2": "b"},
			want: tree{"pg/PG_VERSION": "17", "pg/base/1": "a"},
		},
		"DNS zone": {first: tree{"zone.db": "1"}, second: tree{"zone.db": "2"}, want: tree{"zone.db": "2"}},
		"listed files": {
			first: tree{list: `["a","b","c"]`, "a": "1", "b": "1", "c": "1", "old": "1"}, deleted: "c",
			second: tree{list: `["a","c","d"]`, "a": "2", "c": "2", "d": "2"}, want: tree{"a": "1", "b": "1", "d": "2"},
		},
		"listed directory": {
			first: tree{list: `["."]`, "a": "1", "sub/b": "1"}, second: tree{list: `["."]`, "a": "2", "c": "2"}, want: tree{"a": "1", "sub/b": "1"},
		},
		"emptied directory":        {first: tree{list: `["."]`, "job": "1"}, deleted: "job", second: tree{list: `["."]`, "job": "2"}, want: tree{}},
		"data that is now tracked": {first: tree{list: `["."]`, "a": "1"}, second: tree{list: `[]`, "a": "2"}, want: tree{"a": "2"}},
		"takeover by a repository": {first: tree{list: `["a"]`, "a": "1", "old": "1"}, want: tree{"a": "1"}},
		"snapshot of an earlier release": {
			first: tree{"photos/a": "1", "b": "1", "code": "1"}, second: tree{list: `["b"]`, "b": "2", "code": "2"},
			want: tree{"photos/a": "1", "b": "1", "code": "2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			to := t.TempDir()
			must(t, Sync(writeTree(t, t.TempDir(), c.first), to))
			if writeTree(t, to, c.written); c.deleted != "" {
				must(t, os.Remove(filepath.Join(to, c.deleted)))
			}
			for range 2 {
				must(t, Sync(writeTree(t, t.TempDir(), c.second), to))
				assertTree(t, to, c.want)
			}
		})
	}
}

func TestSyncCompletesAnInterruptedCopyOfData(t *testing.T) {
	t.Parallel()
	dir := writeTree(t, t.TempDir(), tree{"to/a": "written since", ".to.synced": `{"a": ["", "sum"], "b": ["", "sum"]}`})
	must(t, Sync(writeTree(t, t.TempDir(), tree{mountdata.ListFile: `["."]`, "a": "1", "b": "1"}), filepath.Join(dir, "to")))
	assertTree(t, filepath.Join(dir, "to"), tree{"a": "written since", "b": "1"})
}
