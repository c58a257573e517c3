package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch/snapshot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// shipDirectory uploads the working directory's project, if that is the module and the module comes from a snapshot. Otherwise it
// returns the zero value. Without --replace, it refuses a directory that lacks deployed work. With --commit, it uploads only
// a checkout of that commit.
func (a *app) shipDirectory(ctx context.Context, client *apiclient.Client, module string, options deployOptions) (none api.Snapshot, _ error) {
	stored, err := api.SnapshotShow.Do(ctx, client, api.ModuleRef{Module: module})
	if isMissingMethod(err, api.SnapshotShow) || api.HasCode(err, api.CodeForbidden) {
		return none, nil // the deploy ends with unshippedNote
	}
	newest := stored.Newest
	if newest.Digest == "" {
		return none, err
	}
	local, err := findLocalModule()
	if err != nil { // it may be this module's
		return none, &exitError{code: exitFailed, message: "this project's module.json is invalid; nothing was deployed", hints: []string{"mesh module check"}}
	}
	commit := options.request.Commit
	if local.name != module && commit != "" {
		return none, nil
	}
	if local.name == "" && newest.Checkout != nil && snapshot.HasChangedSince(ctx, ".", newest.Checkout.Head) {
		return none, &exitError{code: exitFailed, message: "this checkout of " + module + " has changes, but no module.json; nothing was deployed", hints: []string{
			"deploy from the directory that has module.json, and commit that file", "to deploy the last build instead: mesh deploy " + module + " --no-build",
		}}
	}
	if local.name != module {
		fmt.Fprintf(a.stderr, "note: this deploys the snapshot that %s uploaded %s; run it in the project's directory to upload that\n",
			newest.By, timeAgo(newest.Stored))
		return none, nil
	}
	launcher := a.launcher(client)
	files, err := a.packDirectory(ctx, filepath.Dir(local.file))
	if err != nil {
		return none, err
	}
	switch {
	case commit == "":
	case files.Checkout.Head != commit:
		return none, nil // the controller refuses it, unless it is the snapshot's own hash
	case files.Checkout.Dirty:
		return none, &exitError{
			code: exitFailed, message: module + " comes from snapshots, and this directory has uncommitted edits; nothing was deployed",
			hints: []string{"commit or stash the edits, or leave out --commit to deploy them too"},
		}
	}
	a.noteEditedEnvFile(ctx, client, local, newest.Stored)
	switch loss, err := launcher.FindLoss(ctx, files, stored); {
	case err != nil:
		return none, err
	case loss.Work != "" && !options.replace:
		return none, &exitError{code: exitFailed, message: "this directory lacks " + loss.Work + "; nothing was deployed", hints: []string{
			loss.Remedy, "to drop that work instead: " + options.command + " --replace",
		}}
	case loss.Work != "":
		fmt.Fprintln(a.stderr, "warning: this drops "+loss.Work)
	}
	// The origin stays that of the launch, because earlier releases of this command upload only from there.
	uploaded, err := launcher.PutSnapshot(ctx, module, newest.Origin, files)
	if api.HasCode(err, api.CodeForbidden) && files.Digest() == newest.Digest {
		return newest, nil
	}
	return uploaded, err
}

// packDirectory prepares a snapshot, and names the local files that it will not ship.
func (a *app) packDirectory(ctx context.Context, dir string) (*snapshot.Snapshot, error) {
	files, err := snapshot.List(ctx, dir, a.contextFile(a.contextPath))
	if err != nil {
		return nil, err
	}
	if err := files.Prepare(ctx); err != nil {
		return nil, err
	}
	for _, note := range files.Notes {
		fmt.Fprintln(a.stderr, "note: "+note)
	}
	return files, nil
}

// unshippedNote returns the last line of a deploy that uploaded nothing, if the working directory has another version of the
// module than the commit that serves. Otherwise it returns "".
func (a *app) unshippedNote(ctx context.Context, module string, served api.Commit) string {
	local, _ := findLocalModule() // an invalid file names no module
	if local.name != module {
		return ""
	}
	difference, err := snapshot.Difference(ctx, filepath.Dir(local.file), a.contextFile(a.contextPath), served)
	if err != nil {
		difference = "cannot be compared with it: " + err.Error()
	}
	if difference == "" {
		return ""
	}
	return fmt.Sprintf("%s serves %s, not this directory, which %s", module, served.Label(), difference)
}
