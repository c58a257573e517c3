package builds

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// maxReleaseDays spans two of PostgreSQL's quarterly updates.
const maxReleaseDays = 180

// checkReleaseAge warns if the controller was built from an old commit. The installer gives Mesh's source the date of its release.
func checkReleaseAge(ctx context.Context, q inventory.Queryer) ([]api.Finding, error) {
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return nil, err
	}
	// A later release counts too if it has left the controller as it was.
	built, days := manifests["controller"].Document.Source, 0
	err = q.QueryRow(ctx, `
SELECT coalesce(mesh.mesh_now()::date - max(committed_at)::date, 0) FROM catalogue.commits
WHERE hash = $1 OR hash IN (SELECT commit FROM catalogue.sources WHERE module = 'controller' AND holder AND tree = $2)`, built.Commit, built.Tree).Scan(&days)
	if err != nil {
		return nil, fmt.Errorf("read the date of Mesh's release: %w", err)
	}
	if days <= maxReleaseDays {
		return nil, nil
	}
	return []api.Finding{{
		Check: "release.old", Severity: extension.SeverityWarning,
		Message: fmt.Sprintf("this release of Mesh is %d days old; the machine's security updates do not reach its programs and servers", days),
		Fix:     "install a current release, then run mesh-genesis upgrade --dir DIR --apply --all",
	}}, nil
}
