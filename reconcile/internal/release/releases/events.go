package releases

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

func (r *runner) publishEvent(ctx context.Context, event string) error {
	subject := extension.Resource{Type: "module", ID: r.Module}
	if r.Kind == api.ReleasePush {
		subject = extension.Resource{Type: "release", ID: r.key()}
	}
	data := map[string]any{"release": r.ID, "kind": r.Kind, "manifest": r.Manifest, "by": r.By, "reason": r.Reason, "message": r.Failure}
	if r.Version != 0 {
		data["version"] = r.Version
	}
	if r.CancelledBy != "" {
		data["cancelledBy"] = r.CancelledBy
	}
	if r.NoUndo != "" {
		data["noUndo"] = r.NoUndo
	}
	if result := r.qualifyResult(); result != "" {
		data["result"] = result
	}
	if r.State == api.ReleaseSucceeded {
		data["message"] = r.Message
	}
	if err := r.addCommitFields(ctx, data); err != nil {
		return err
	}
	return r.ext.Events.Publish(ctx, r.tx, extension.Event{Type: event, Subject: subject, Data: data})
}

// qualifyResult returns an event's field "result", if its type alone would mislead.
func (r *release) qualifyResult() string {
	switch {
	case r.Successor != 0:
		return "overruled"
	case r.State != api.ReleaseSucceeded || r.Kind == api.ReleaseScale:
		return ""
	case len(r.Caveats) > 0:
		return "warning"
	case len(r.versions.Before) > 0 && len(r.versions.After) == 0:
		return "removed"
	}
	return ""
}

func (r *runner) addCommitFields(ctx context.Context, data map[string]any) error {
	if r.Manifest == "" {
		return nil
	}
	if r.Manifest == r.Previous {
		data["sameBuild"] = true
	}
	digests := []string{r.Manifest}
	undoesBuild := r.Kind == api.ReleaseRollback && r.Previous != "" && r.Previous != r.Manifest
	if undoesBuild {
		digests = append(digests, r.Previous)
	}
	manifests, err := inventory.Documents(ctx, r.tx, digests)
	if err != nil {
		return err
	}
	commits, err := builds.CommitsOfManifests(ctx, r.tx, digests)
	if err != nil {
		return err
	}
	builds.SetCommitFields(data, manifests[r.Manifest].Source.Repository, commits[r.Manifest])
	if undone := manifests[r.Previous].Source; undoesBuild && undone.Repository == manifests[r.Manifest].Source.Repository {
		data["undoneCommit"] = commits[r.Previous].Hash
	}
	return nil
}
