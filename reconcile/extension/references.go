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
	// Repository is the registry repository that must hold the content, such as "modules/web". It is
	// optional. Without it, registry cleanup keeps Digest in every repository, but a switch to another
	// registry does not check that the content was copied.
	Repository string
	Digest     string // "sha256:" and 64 hex digits
	// Reason and Detail explain to operators why this registry content is needed. Reason is a one-word
	// category for retention plans, such as "declared". Detail, such as "pinned on n1", is shown if a
	// registry move finds the content missing. Both default to the extension's name.
	Reason, Detail string
}

var digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// QueryReferences finds the registry digests that database rows mention. The query must return the columns
// repository, text, reason and detail. Every digest in the text column becomes a [Reference]. Select a whole
// JSON document as text to cover fields that are added later; PostgreSQL does the searching.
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
		references, err := h.callReferencesHook(ctx, q, e)
		if err != nil {
			return nil, fmt.Errorf("list the registry content that extension %s depends on: %w", e.Name, err)
		}
		all = append(all, references...)
	}
	return all, nil
}

func (h *Host) callReferencesHook(ctx context.Context, q Queryer, e Extension) (out []Reference, err error) {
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
