package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/cmd/mesh/internal/snapshot"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/internal/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// directoryOrigin identifies a directory on this machine as the origin of a snapshot.
func directoryOrigin(dir string) (string, error) {
	absolute, err := filepath.Abs(dir)
	if err == nil {
		absolute, err = filepath.EvalSymlinks(absolute)
	}
	machine, _ := os.Hostname() // the path alone is still useful
	return machine + ":" + absolute, err
}

// listSnapshot selects a directory's files for upload. The context file is never among them, because it has the user's token.
func (a *app) listSnapshot(ctx context.Context, dir string, generated map[string][]byte) (*snapshot.Snapshot, error) {
	files, err := snapshot.List(ctx, dir, snapshot.Options{Generated: generated, Private: a.contextFile(a.contextPath)})
	if err == nil && len(files.Nested) > 0 {
		fmt.Fprintln(a.stderr, "note: a snapshot holds one module, so it leaves out "+shortlist.Join(files.Nested, ", ", 3))
	}
	if err == nil && len(files.EnvFiles) > 0 {
		fmt.Fprintf(a.stderr, "note: a snapshot leaves out env files, so no build reads %s; to use them, launch from a git remote\n",
			shortlist.Join(files.EnvFiles, ", ", 3))
	}
	return files, err
}

// findSnapshot returns a module's snapshot, or the zero value. client may be nil.
func findSnapshot(ctx context.Context, client *apiclient.Client, module string) (api.Snapshot, error) {
	if client == nil {
		return api.Snapshot{}, nil
	}
	list, err := api.SnapshotList.Do(ctx, client, api.None{})
	if isMissingMethod(err, api.SnapshotList) {
		err = errNoLaunch
	}
	if i := slices.IndexFunc(list.Snapshots, func(s api.Snapshot) bool { return s.Module == module }); i >= 0 {
		return list.Snapshots[i], nil
	}
	return api.Snapshot{}, err
}

var errNoLaunch = controllerTooOldError("mesh launch", "or use mesh module init, mesh repo add and mesh deploy")

// uploadSnapshot replaces a module's snapshot if it differs, and returns its repository once the catalogue has read it.
func (a *app) uploadSnapshot(ctx context.Context, client *apiclient.Client, module, origin string, files *snapshot.Snapshot) (api.Repository, error) {
	packed, err := files.Pack()
	if err != nil {
		return api.Repository{}, err
	}
	stored, err := findSnapshot(ctx, client, module)
	part := api.SnapshotPart{Module: module, Origin: origin, Digest: schema.Digest(packed)}
	if err == nil && (stored.Digest != part.Digest || stored.Origin != origin) {
		fmt.Fprintf(a.stderr, "uploading %s, %s\n", pluralize(files.Len(), "file"), formatBytes(int64(len(packed))))
		for left := packed; len(left) > 0 && err == nil; part.Position++ {
			if part.Position > 0 {
				fmt.Fprintf(a.stderr, "  %s so far\n", formatBytes(int64(len(packed)-len(left))))
			}
			size := min(len(left), upload.PartBytes)
			part.Data, part.Last, left = left[:size], size == len(left), left[size:]
			stored, err = api.SnapshotPut.Do(ctx, client, part)
		}
	}
	var repository api.Repository
	if err == nil {
		repository, err = findRepository(ctx, client, stored.Repository)
	}
	if err != nil {
		return repository, err
	}
	return a.readRepository(ctx, client, repository)
}

// refreshSnapshot uploads the working directory's module again, if that is where the module's snapshot came from.
func (a *app) refreshSnapshot(ctx context.Context, client *apiclient.Client, module string) error {
	stored, err := findSnapshot(ctx, client, module)
	if errors.Is(err, errNoLaunch) || hasErrorCode(err, api.CodeForbidden) {
		return nil
	}
	if err != nil || stored.Origin == "" {
		return err
	}
	local, _ := findLocalModule() // the note below covers an unreadable one
	dir := filepath.Dir(local.file)
	if origin, _ := directoryOrigin(dir); local.name != module || origin != stored.Origin {
		fmt.Fprintf(a.stderr, "note: this deploys the snapshot of %s that %s uploaded %s; mesh launch replaces it\n",
			stored.Origin, stored.By, timeAgo(stored.Stored))
		return nil
	}
	files, err := a.listSnapshot(ctx, dir, nil)
	if err == nil {
		_, err = a.uploadSnapshot(ctx, client, module, stored.Origin, files)
	}
	return err
}
