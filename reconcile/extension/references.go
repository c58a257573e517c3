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
	// Repository is where the content must be, such as "modules/web". If it is empty, retention still keeps
	// the digest in every repository, but a registry move does not check it.
	Repository string
	Digest     string // "sha256:" and 64 hex digits
	// Reason is one word under which retention plans count the content. Detail explains the dependency if a
	// registry move finds the content missing, as in "pinned on n1". Both default to naming the extension.
	Reason, Detail string
}

var digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// QueryReferences runs a query with the columns repository, text, reason and detail, and returns a
// [Reference] for every digest in each text. The text may be a whole document, so that new fields are covered
// automatically. The search runs in the database.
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

// collectReferences fails if any hook does, because a partial list would let retention delete needed content.
func (h *Host) collectReferences(ctx context.Context, q Queryer) ([]Reference, error) {
	var all []Reference
	for _, e := range h.extensions {
		if e.References == nil {
			continue
		}
		references, err := h.referencesOf(ctx, q, e)
		if err != nil {
			return nil, fmt.Errorf("list registry references of extension %s: %w", e.Name, err)
		}
		all = append(all, references...)
	}
	return all, nil
}

func (h *Host) referencesOf(ctx context.Context, q Queryer, e Extension) (out []Reference, err error) {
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
