package builds

import (
	"context"
	"fmt"
	"maps"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// promotionState describes how a module's current manifest relates to its last promotion.
type promotionState struct {
	environment string // empty once the promotion has ended
	copied      bool   // the manifest has the environment's artifacts, whether or not the promotion has ended
}

// promotionsSQL derives the promotions from the builds, so that whatever replaces or restores a manifest also ends or resumes its
// promotion. One lasts while the source is the one noticed at its request. It outlasts a rebuild of the promoted files, as for a new
// build variable, unless those are the source's own.
const promotionsSQL = `
SELECT m.module, m.digest = p.digest, CASE
  WHEN (m.digest = p.digest OR m.document->'source'->>'tree' = p.tree AND p.tree <> p.noticed_tree) AND EXISTS (
    SELECT FROM catalogue.sources s WHERE s.module = m.module AND s.holder AND s.commit = p.noticed_commit AND s.tree = p.noticed_tree)
  THEN p.job->'promote'->>'environment' ELSE '' END
FROM mesh.manifests m JOIN (
  SELECT DISTINCT ON (module) module, digest, tree, noticed_commit, noticed_tree, job FROM mesh.builds
  WHERE job ? 'promote' AND outcome = 'built' AND purpose <> 'candidate' ORDER BY module, requested_at DESC) p USING (module)`

// promotionStates holds the modules that have ever been promoted, by name.
type promotionStates map[string]promotionState

func readPromotions(ctx context.Context, q inventory.Queryer) (promotionStates, error) {
	rows, err := q.Query(ctx, promotionsSQL)
	if err != nil {
		return nil, fmt.Errorf("list the promoted modules: %w", err)
	}
	states := promotionStates{}
	var module string
	var state promotionState
	_, err = pgx.ForEachRow(rows, []any{&module, &state.copied, &state.environment}, func() error {
		states[module] = state
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the promoted modules: %w", err)
	}
	return states, nil
}

// withoutCopies omits the manifests that are newer than their artifacts, and so do not show which toolchains the builders have.
func (states promotionStates) withoutCopies(manifests map[string]inventory.ManifestRow) map[string]inventory.ManifestRow {
	if len(states) == 0 {
		return manifests
	}
	manifests = maps.Clone(manifests)
	maps.DeleteFunc(manifests, func(module string, _ inventory.ManifestRow) bool { return states[module].copied })
	return manifests
}

// Promoted returns the environment of each module whose promotion lasts. See [api.ModuleStatus.PromotedFrom].
func Promoted(ctx context.Context, q inventory.Queryer) (map[string]string, error) {
	states, err := readPromotions(ctx, q)
	if err != nil {
		return nil, err
	}
	environments := map[string]string{}
	for module, state := range states {
		if state.environment != "" {
			environments[module] = state.environment
		}
	}
	return environments, nil
}
