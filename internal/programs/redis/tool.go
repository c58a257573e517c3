package redis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

// tool implements [provider.Tool]. A dump is an RDB file. The names of a database's directories show how far a swap has come.
type tool struct{ data string }

func staged(r provider.Restore) string   { return "staged-" + r.ID }
func replaced(r provider.Restore) string { return "replaced-" + r.ID }

// Dump requests a snapshot as a replica does.
func (t tool) Dump(ctx context.Context, name string, to io.Writer) error {
	d, err := openDatabase(t.data, name)
	if err != nil {
		return err
	}
	defer os.Remove(d.path("live/dump.rdb"))
	return d.administer(ctx, func(admin adminConn) error {
		if _, err := admin.do("REPLCONF", "rdb-only", "1"); err != nil {
			return err
		}
		header, err := admin.do("SYNC")
		if err != nil {
			return err
		}
		size, err := parseLength(header, "$", math.MaxInt)
		if err == nil {
			_, err = io.CopyN(to, admin.reader, int64(size))
		}
		return err
	})
}

func (t tool) Size(_ context.Context, name string) (int64, error) {
	return files.DirectorySize(database{data: t.data, name: name}.path("live")), nil
}

// Stage makes the dump the base of an append-only file, because the server loads nothing else.
func (t tool) Stage(ctx context.Context, r provider.Restore, from io.Reader) error {
	d, err := openDatabase(t.data, r.Database)
	if err != nil {
		return err
	}
	const baseName = "appendonly.aof.1.base.rdb"
	partial := d.path(staged(r) + ".partial")
	dir := filepath.Join(partial, "appendonlydir")
	base := filepath.Join(dir, baseName)
	defer os.RemoveAll(partial)
	if err := errors.Join(os.RemoveAll(partial), os.RemoveAll(d.path(staged(r))), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	if err := provider.WriteStream(base, func(w io.Writer) error { _, err := io.Copy(w, from); return err }); err != nil {
		return err
	}
	err = files.Write(filepath.Join(dir, "appendonly.aof.manifest"), []byte("file "+baseName+" seq 1 type b\n"), 0o600, files.Owner{UID: d.UID, GID: d.UID})
	if err := errors.Join(err, os.Chown(base, d.UID, d.UID), d.createPrivateDirectory(dir), d.createPrivateDirectory(partial)); err != nil {
		return err
	}
	check := exec.CommandContext(ctx, "redis-check-rdb", base)
	check.Dir, check.SysProcAttr = "/", provider.AsUser(d.UID)
	if out, err := check.CombinedOutput(); err != nil {
		_, cause, _ := strings.Cut(string(out), "--- RDB ERROR DETECTED ---")
		return fmt.Errorf("the dump is damaged, or needs a newer Redis: %w: %.200s", err, cause)
	}
	if err := files.SyncDirectory(partial); err != nil {
		return err
	}
	return provider.Rename(partial, d.path(staged(r)))
}

// Try relies on redis-check-rdb, which loads every key as the server does, but needs memory for only one.
func (t tool) Try(ctx context.Context, r provider.Restore, from io.Reader) error {
	return t.Stage(ctx, r, from)
}

func (t tool) Swap(ctx context.Context, r provider.Restore) error {
	d, err := openDatabase(t.data, r.Database)
	switch {
	case err != nil:
		return err
	case files.Exists(d.path(staged(r))):
	case files.Exists(d.path(replaced(r))):
		return nil
	default:
		return errors.New("no dump has been staged")
	}
	return d.whileStopped(ctx, func() error {
		if !files.Exists(d.path(replaced(r))) {
			if err := errors.Join(d.createPrivateDirectory(d.path("live")), provider.Rename(d.path("live"), d.path(replaced(r)))); err != nil {
				return err
			}
		}
		return provider.Rename(d.path(staged(r)), d.path("live"))
	})
}

func (t tool) Commit(_ context.Context, r provider.Restore) error {
	d := database{data: t.data, name: r.Database}
	return discard(d.path(replaced(r)))
}

// discard renames a directory before it deletes it, so that an interruption leaves no part of it under its name.
func discard(dir string) error {
	if files.Exists(dir) {
		if err := errors.Join(os.RemoveAll(dir+".deleted"), provider.Rename(dir, dir+".deleted")); err != nil {
			return err
		}
	}
	return os.RemoveAll(dir + ".deleted")
}

func (t tool) Revert(ctx context.Context, r provider.Restore, keep string) (string, error) {
	d, kept := database{data: t.data, name: r.Database}, filepath.Join(t.data, "kept", keep)
	if files.Exists(d.path(replaced(r))) {
		d, err := openDatabase(t.data, r.Database)
		if err != nil {
			return "", err
		}
		err = d.whileStopped(ctx, func() (err error) {
			if keep != "" && files.Exists(d.path("live")) {
				err = errors.Join(os.MkdirAll(filepath.Dir(kept), 0o700), provider.Rename(d.path("live"), kept))
			} else {
				err = discard(d.path("live"))
			}
			if err != nil {
				return err
			}
			return provider.Rename(d.path(replaced(r)), d.path("live"))
		})
		if err != nil {
			return "", err
		}
	}
	err := errors.Join(discard(d.path(staged(r))), os.RemoveAll(d.path(staged(r)+".partial")))
	if keep == "" || !files.Exists(kept) {
		return "", err
	}
	return "directory " + kept, err
}
