package convert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

const (
	workDirectory = ".upgrade"
	newDirectory  = "new"
	statusFile    = "status.json"
	noVersion     = "upgrading"

	// emptyServerSize allows for the catalogues and logs that a new version adds to the copy.
	emptyServerSize = 100 << 20
	// requestLifetime keeps a request whose restart never came from taking effect at some later one.
	requestLifetime = 10 * time.Minute
)

// Step is the progress of a request.
type Step string

// The steps, in order.
const (
	Requested Step = "requested"
	Preparing Step = "preparing the data"
	MovingOut Step = "setting the current data aside"
	MovingIn  Step = "moving the prepared data into place"
	Idle      Step = ""
)

// Status describes a data directory and the last request.
type Status struct {
	Version string `json:"version"` // of the data
	Request string `json:"request,omitempty"`
	Target  string `json:"target,omitempty"` // the requested version
	Step    Step   `json:"step,omitempty"`
	Error   string `json:"error,omitempty"`
}

// converter works on one data directory.
type converter struct {
	Plan
	server
	out io.Writer
}

func (c converter) workPath(name string) string { return filepath.Join(c.data, workDirectory, name) }

func (c converter) logf(format string, args ...any) {
	fmt.Fprintf(c.out, "upgrade: "+format+"\n", args...)
}

func (c converter) status() (s Status, _ error) {
	if err := files.ReadJSON(c.workPath(statusFile), &s); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	if info, err := os.Stat(c.workPath(statusFile)); err == nil && s.Step == Requested && time.Since(info.ModTime()) > requestLifetime {
		s.Step, s.Error = Idle, "the server did not restart within "+requestLifetime.String()
	}
	version, err := os.ReadFile(filepath.Join(c.data, c.versionFile))
	if errors.Is(err, fs.ErrNotExist) { // the providers of earlier releases wrote none
		version, err = []byte(c.From), nil
	}
	s.Version = strings.TrimSpace(string(version))
	return s, err
}

func (c converter) advance(s *Status, step Step) error {
	s.Step = step
	if err := files.WriteJSON(c.workPath(statusFile), s); err != nil {
		return err
	}
	c.logf("%s", cmp.Or(string(step), s.Error, "finished"))
	return nil
}

// request records a change of version for the next start. It refuses one that cannot succeed while the server still runs.
func (c converter) request(id, target string) error {
	s, err := c.status()
	if err != nil {
		return err
	}
	switch {
	case s.Step != Idle && s.Step != Requested:
		return fmt.Errorf("an earlier request is still %s", s.Step)
	case s.Version == c.From && target == c.To:
		if files.Exists(c.workPath(c.From)) {
			return fmt.Errorf("%s has the data of an earlier upgrade: move it away, or use --delete-old-data", c.workPath(c.From))
		}
		if err := files.CheckFreeSpace(c.data, files.DirectorySize(c.data)-files.DirectorySize(c.workPath(""))+emptyServerSize); err != nil {
			return fmt.Errorf("the upgrade copies the data: %w", err)
		}
	case s.Version == c.To && target == c.From:
		if !files.Exists(filepath.Join(c.workPath(c.From), c.versionFile)) {
			return fmt.Errorf("the data of version %s is no longer in %s", c.From, c.workPath(""))
		}
	default:
		return fmt.Errorf("cannot change data of version %s to %s with the programs of %s and %s", s.Version, target, c.From, c.To)
	}
	if err := c.createDirectory(c.workPath("")); err != nil {
		return err
	}
	return c.advance(&Status{Request: id, Target: target}, Requested)
}

// resume carries out or abandons the recorded request. If it succeeds, the directory has the complete data of one version. After an
// error the container must exit, which also ends any server that a failed tool has left.
func (c converter) resume(ctx context.Context) error {
	s, err := c.status()
	if err != nil {
		return err
	}
	incoming, outgoing, previous := c.workPath(newDirectory), c.workPath(c.From), c.From
	if s.Target == c.From {
		incoming, outgoing, previous = c.workPath(c.From), c.workPath(c.To+"-reverted-"+s.Request), c.To
	}
	if s.Step == Preparing {
		return c.abandon(s)
	}
	if s.Step == Requested {
		if err := c.advance(&s, Preparing); err != nil {
			return errors.Join(err, os.Remove(c.workPath(statusFile))) // even on a full disk, the next start serves
		}
		if err := c.prepare(ctx, s.Target, incoming); err != nil {
			s.Error = err.Error()
			return errors.Join(err, os.RemoveAll(c.workPath(newDirectory)), files.WriteJSON(c.workPath(statusFile), s)) // the disk may be full
		}
		if err := c.advance(&s, MovingOut); err != nil {
			return err
		}
	}
	if s.Step == MovingOut {
		if err := c.moveOut(outgoing, previous); err != nil {
			return err
		}
		if err := c.advance(&s, MovingIn); err != nil {
			return err
		}
	}
	if s.Step != MovingIn {
		return nil
	}
	if err := c.moveIn(incoming, s.Target); err != nil {
		return err
	}
	return c.advance(&s, Idle)
}

func (c converter) abandon(s Status) error {
	if err := errors.Join(os.RemoveAll(c.workPath(newDirectory)), removePostgresLock(c.data)); err != nil {
		return err
	}
	s.Error = cmp.Or(s.Error, "the container stopped while it was "+string(Preparing))
	if err := c.advance(&s, Idle); err != nil {
		return errors.Join(err, os.Remove(c.workPath(statusFile)))
	}
	return nil
}

// checkNoNewDatabases refuses a revert that would take a database from a module which the controller knows to have it.
func checkNoNewDatabases(current, retained []string) error {
	added := slices.DeleteFunc(slices.Clone(current), func(name string) bool { return slices.Contains(retained, name) })
	if len(added) == 0 {
		return nil
	}
	return fmt.Errorf("the old data lacks the later databases %s: first move them to another server, or export and drop them", strings.Join(added, ", "))
}

func (c converter) prepare(ctx context.Context, target, incoming string) error {
	fill := c.convert
	if target == c.From {
		fill = c.prepareRevert
	}
	if err := c.createDirectory(incoming); err != nil {
		return err
	}
	if err := fill(c, ctx, incoming); err != nil {
		return err
	}
	return syncTree(incoming)
}

func (c converter) moveOut(dir, version string) error {
	if err := c.createDirectory(dir); err != nil {
		return err
	}
	if err := errors.Join(c.writeVersion(dir, version), c.writeVersion(c.data, noVersion), provider.ExcludeEarlierReleases(c.data)); err != nil {
		return err
	}
	return c.moveEntries(c.data, dir)
}

func (c converter) moveIn(dir, version string) error {
	if files.Exists(dir) {
		if err := c.moveEntries(dir, c.data); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	c.logf("recording version %s", version)
	return c.writeVersion(c.data, version)
}

// dataEntries lists the names in a directory that belong to one version.
func (c converter) dataEntries(dir string) (names []string, _ error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		switch name := entry.Name(); name {
		case workDirectory, c.versionFile, provider.LockFile, "lost+found":
		default:
			names = append(names, name)
		}
	}
	return names, nil
}

func (c converter) moveEntries(from, to string) error {
	names, err := c.dataEntries(from)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := provider.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
		c.logf("moved %s from %s", name, filepath.Base(from))
	}
	return nil
}

func (c converter) writeVersion(dir, version string) error {
	return files.Write(filepath.Join(dir, c.versionFile), []byte(version+"\n"), 0o644, files.KeepOwner)
}

// createDirectory creates a directory with the owner and mode of the data directory.
func (c converter) createDirectory(name string) error {
	info, err := os.Stat(c.data)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(name, info.Mode().Perm()); err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return errors.Join(os.Lchown(name, int(owner.Uid), int(owner.Gid)), files.SyncDirectory(filepath.Dir(name)))
}

func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !entry.IsDir() && !entry.Type().IsRegular() {
			return nil
		}
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		return errors.Join(file.Sync(), file.Close())
	})
}
