package builds

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// maxImageDays is the age of a build from which a newer image is worth an alert. The tags of popular images move every week.
const maxImageDays = 30

// findOldImages reports the assigned modules whose last build is old, and has used an image whose tag has moved since.
func findOldImages(ctx context.Context, q inventory.Queryer, modules []api.ModuleStatus) (findings []api.Finding, _ error) {
	var now time.Time
	if err := q.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&now); err != nil {
		return nil, fmt.Errorf("read the database's time: %w", err)
	}
	for _, m := range modules {
		days := int(now.Sub(m.Published) / (24 * time.Hour))
		change, fix := describeImageChange(m)
		if change == "" || days <= maxImageDays || len(m.Nodes) == 0 || m.Suspended != "" {
			continue
		}
		own, err := inventory.IsOwnModule(ctx, q, m.Module)
		if err != nil {
			return nil, err
		}
		if own { // release.old covers it
			continue
		}
		findings = append(findings, api.Finding{
			Check: "builds.old-images", Severity: extension.SeverityWarning, Fix: fix,
			Message: fmt.Sprintf("%s was built %d days ago, and may lack security fixes: %s", m.Module, days, change),
		})
	}
	return findings, nil
}

// describeImageChange returns empty strings if the module's images are current.
func describeImageChange(m api.ModuleStatus) (change, fix string) {
	if len(m.NewerImages) > 0 {
		return "there is a newer image of " + strings.Join(m.NewerImages, ", "), "mesh deploy " + m.Module + " --update-images"
	}
	if i := slices.IndexFunc(m.Reasons, func(r api.Reason) bool { return r.Code == catalogue.UpstreamMoved }); i >= 0 {
		return m.Reasons[i].Message, "mesh deploy " + m.Module
	}
	return "", ""
}
