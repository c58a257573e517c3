package extension

import (
	"cmp"
	"context"
	"fmt"
	"regexp"

	"github.com/jackc/pgx/v5"
)

// Reference names registry content that an extension depends on.
type Reference struct {
	// Repository is the registry repository that must hold the content, such as "modules/web". If it is
	// empty, registry cleanup keeps Digest in every repository. Set it so that `mesh registry move` can also
	// verify that the content reached the new registry.
	Repository string
	Digest     string // "sha256:" and 64 hex digits
	// Reason and Detail tell operators why the content is needed. Both default to the extension's name.
	//
	// Reason is one word for registry cleanup plans, such as "declared". Detail is a phrase, such as "pinned
	// on n1", shown when switching to a registry that lacks the content.
	Reason, Detail string
}

var digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// QueryReferences runs sql and returns a [Reference] for each "sha256:..." digest in the result. The query
// must return four columns: the repository, the text to search for digests, the reason and the detail.
//
// To search JSON, select the whole document as the text. Fields added later are then searched too.
func QueryReferences(ctx context.Context, q Queryer, sql string, args ...any) ([]Reference, error) {
	rows, err := q.Query(ctx, `
SELECT DISTINCT repository, 'sha256:' || left(part, 64), reason, detail
FROM (`+sql+`) AS texts (repository, text, reason, detail), string_to_table(text, 'sha256:') AS part
WHERE part ~ '^[0-9a-f]{64}' ORDER BY 1, 2, 3, 4`, args...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[Reference])
}

// collectReferences calls every extension's References hook. It fails if any hook does, because a partial
// list would let registry cleanup delete needed content.
func (h *Host) collectReferences(ctx context.Context, q Queryer) ([]Reference, error) {
	var all []Reference
	for _, e := range h.extensions {
		if e.References == nil {
			continue
		}
		references, err := h.digestsUsedByExtension(ctx, q, e)
		if err != nil {
			return nil, fmt.Errorf("list the registry content that extension %s depends on: %w", e.Name, err)
		}
		all = append(all, references...)
	}
	return all, nil
}

func (h *Host) digestsUsedByExtension(ctx context.Context, q Queryer, e Extension) (out []Reference, err error) {
	defer recoverAsError(&err)
	references, err := e.References(ctx, h.contexts[e.Name], q)
	if err != nil {
		return nil, err
	}
	for _, r := range references {
		if !digestPattern.MatchString(r.Digest) {
			return nil, fmt.Errorf("digest %q must match %s", r.Digest, digestPattern)
		}
		r.Reason, r.Detail = cmp.Or(r.Reason, e.Name), cmp.Or(r.Detail, "used by "+e.Name)
		out = append(out, r)
	}
	return out, nil
}
