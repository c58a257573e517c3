package launch

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch/snapshot"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/reconcile/api"
)

// DirectoryOrigin identifies a directory on this machine as the origin of a snapshot.
func DirectoryOrigin(dir string) (string, error) {
	absolute, err := filepath.Abs(dir)
	if err == nil {
		absolute, err = filepath.EvalSymlinks(absolute)
	}
	machine, _ := os.Hostname() // the path alone is still useful
	return machine + ":" + absolute, err
}

// snapshotReview holds what matters about a directory's snapshot only if the mesh does not read the directory's remote instead.
type snapshotReview struct {
	refusal error // why it cannot be uploaded
	loss    snapshot.Loss
}

// prepareSnapshot packs a plan's directory with its generated files, and compares it with the deployed snapshot.
func (c *Client) prepareSnapshot(ctx context.Context, p *Plan) error {
	source := &p.Source
	source.files.Add(p.Files)
	recorded, err := source.files.RecordMounts(p.Module)
	if err != nil {
		return err
	}
	if recorded != nil {
		if p.Files == nil {
			p.Files = map[string][]byte{}
		}
		p.Files[project.ModuleFile] = recorded
		source.files.Add(p.Files)
	}
	if source.review.refusal = source.files.Prepare(ctx); source.files.Checkout == nil || c.API == nil {
		return ctx.Err()
	}
	stored, err := api.SnapshotShow.Do(ctx, c.API, api.ModuleRef{Module: p.Module.Name})
	if stored.Newest.Digest == "" {
		return err
	}
	if source.review.loss, err = c.FindLoss(ctx, source.files, stored); err != nil {
		return err
	}
	if slices.ContainsFunc(append(stored.Deployed, stored.Newest), func(other api.Snapshot) bool { return source.files.Continues(ctx, other) }) {
		source.origin = stored.Newest.Origin // another checkout of the project is not another source
	}
	return nil
}

// reviewSnapshot completes a plan once its source has been chosen.
func (p *Plan) reviewSnapshot(hasMesh bool) error {
	source := &p.Source
	switch refusal := source.review.refusal; {
	case source.files == nil:
	case refusal == nil:
		p.Notes = append(p.Notes, source.files.Notes...)
	case source.url != "":
		source.files = nil
	case !hasMesh && source.checkout.Clean && source.checkout.Pushed:
		p.Notes = append(p.Notes, "the mesh must be able to read the remote, because "+refusal.Error())
	default:
		return refusal
	}
	if work := source.review.loss.Work; work != "" {
		p.Replaces = "a snapshot with work that this directory lacks: " + work
	}
	return nil
}

// FindLoss returns the work that a snapshot would drop, of what is deployed or being deployed.
func (c *Client) FindLoss(ctx context.Context, files *snapshot.Snapshot, stored api.ModuleSnapshots) (none snapshot.Loss, _ error) {
	if files.After = stored.Newest.Digest; files.After == "" {
		return none, nil
	}
	for _, deployed := range stored.Deployed {
		if loss, err := files.Compare(ctx, deployed, stored.Caller); err != nil {
			return none, err
		} else if loss != none {
			return loss, nil
		}
	}
	active, err := api.OperationList.Do(ctx, c.API, api.OperationListIn{Module: stored.Newest.Module, Active: true})
	if err != nil {
		return none, err
	}
	if !slices.ContainsFunc(active.Operations, func(o api.Operation) bool { return o.Kind == api.KindDeploy || o.Kind == api.KindLaunch }) {
		return none, nil // an upload that was declined, or that failed, blocks nobody
	}
	return files.Compare(ctx, stored.Newest, stored.Caller)
}

// FindSnapshot returns a module's snapshot, or the zero value. client may be nil.
func FindSnapshot(ctx context.Context, client api.Caller, module string) (api.Snapshot, error) {
	if client == nil {
		return api.Snapshot{}, nil
	}
	list, err := api.SnapshotList.Do(ctx, client, api.None{})
	if err != nil {
		return api.Snapshot{}, err
	}
	if i := slices.IndexFunc(list.Snapshots, func(s api.Snapshot) bool { return s.Module == module }); i >= 0 {
		return list.Snapshots[i], nil
	}
	return api.Snapshot{}, nil
}

// PutSnapshot makes files a module's newest snapshot. If it already has them, only their checkout is sent.
func (c *Client) PutSnapshot(ctx context.Context, module, origin string, files *snapshot.Snapshot) (api.Snapshot, error) {
	part, left := api.SnapshotPart{Module: module, Origin: origin, Digest: files.Digest(), Checkout: files.Checkout, After: files.After}, files.Archive
	if part.Digest == files.After {
		left = left[:0]
	} else {
		fmt.Fprintf(c.Log, "uploading %s, %s\n", countFiles(files.Len()), formatBytes(len(left)))
	}
	for ; len(left) > upload.PartBytes; part.Position++ {
		part.Data, left = left[:upload.PartBytes], left[upload.PartBytes:]
		if _, err := api.SnapshotPut.Do(ctx, c.API, part); err != nil {
			return api.Snapshot{}, err
		}
		fmt.Fprintf(c.Log, "  %s so far\n", formatBytes(len(files.Archive)-len(left)))
	}
	part.Data, part.Last = left, true
	return api.SnapshotPut.Do(ctx, c.API, part)
}
