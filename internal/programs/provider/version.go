package provider

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
)

// Files in a provider's data directory.
const (
	LockFile    = "serve.lock"
	VersionFile = "server-version" // the release series that the data is for, such as 11.8
)

// ConvertProgram exists only in the images that mesh-genesis upgrade-servers deploys while it changes a server's version.
const ConvertProgram = "/upgrade/convert"

// ExcludeEarlierReleases replaces the [LockFile] in a directory, if it has one, with a directory. The providers that predate
// [VersionFile] cannot open that, so a rollback to one of them fails before its server touches converted data.
func ExcludeEarlierReleases(data string) error {
	lock := filepath.Join(data, LockFile)
	if !files.Exists(lock) {
		return nil
	}
	if err := os.Remove(lock); err != nil {
		return err
	}
	return os.Mkdir(lock, 0o700)
}

// ListDatabases returns the modules' databases in a data directory, whose server need not run.
func ListDatabases(data string) ([]string, error) {
	r := reconciler{data: data}
	err := r.loadState()
	return slices.Sorted(maps.Keys(r.state.Owners)), err
}

// finishConversion carries out a pending change of the server's version.
func finishConversion(ctx context.Context, data string) error {
	if !files.Exists(ConvertProgram) {
		return nil
	}
	lock, err := Lock(filepath.Join(data, LockFile))
	if err != nil {
		return err
	}
	defer lock.Close()
	cmd := exec.CommandContext(ctx, ConvertProgram, "resume")
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("convert the data: %w", err)
	}
	return nil
}

var releaseSeries = regexp.MustCompile(`\d+\.\d+`)

// checkVersion refuses data of another release series, which the server would convert in place or misread.
func (p Program) checkVersion(ctx context.Context, data string) error {
	out, err := exec.CommandContext(ctx, p.ServerProgram, "--version").Output()
	if err != nil {
		return fmt.Errorf("read the version of %s: %w", p.ServerProgram, err)
	}
	file, running := filepath.Join(data, VersionFile), releaseSeries.FindString(string(out))
	recorded, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) && p.OwnVersionFile != "" {
		recorded, err = os.ReadFile(filepath.Join(data, p.OwnVersionFile))
		recorded = releaseSeries.Find(recorded)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return files.Write(file, []byte(running+"\n"), 0o644, files.KeepOwner)
	}
	if err != nil {
		return err
	}
	if version := strings.TrimSpace(string(recorded)); version != running {
		return fmt.Errorf("the data is for version %s, and this image has %s %s: change the version with mesh-genesis upgrade-servers; "+
			"to let an image of your own convert the data in place, write %[3]s to %s", version, p.ServerProgram, running, file)
	}
	return nil
}
