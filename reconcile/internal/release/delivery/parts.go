package delivery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// LoadParts returns stored parts by their digests.
func LoadParts(ctx context.Context, q inventory.Queryer, digests []string) (map[string]*parts.Part, error) {
	loaded := map[string]*parts.Part{}
	var missing []string
	for _, digest := range digests {
		if _, isListed := loaded[digest]; isListed {
			continue
		}
		loaded[digest] = parts.Cached(digest)
		if loaded[digest] == nil {
			missing = append(missing, digest)
		}
	}
	if len(missing) == 0 {
		return loaded, nil
	}
	decode := func(row pgx.CollectableRow) (*parts.Part, error) {
		return parts.Decode(bytes.Clone(row.RawValues()[0]))
	}
	found, err := store.Rows(ctx, q, decode, "read the parts of declarations", `SELECT body FROM mesh.parts WHERE digest = ANY($1)`, missing)
	if err != nil {
		return nil, err
	}
	for _, p := range found {
		loaded[p.Digest()] = p
	}
	if i := slices.IndexFunc(missing, func(digest string) bool { return loaded[digest] == nil }); i >= 0 {
		return nil, fmt.Errorf("read the parts of declarations: %s is not stored", missing[i])
	}
	return loaded, nil
}

// StoreParts stores those of the parts that the database lacks. Call it in each transaction that adds a reference to a part: its lock
// keeps [PruneParts] from deleting the part meanwhile.
func StoreParts(ctx context.Context, tx pgx.Tx, all []*parts.Part) error {
	if len(all) == 0 {
		return nil
	}
	byDigest := make(map[string]*parts.Part, len(all))
	for _, p := range all {
		byDigest[p.Digest()] = p
	}
	missing, err := store.Value[[]string](ctx, tx, "look up the parts of declarations", `
SELECT ARRAY(SELECT wanted FROM unnest($1::text[]) wanted WHERE NOT EXISTS (SELECT FROM mesh.parts WHERE digest = wanted))`,
		slices.Collect(maps.Keys(byDigest)))
	if err != nil {
		return err
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing) // so that two transactions that add the same parts cannot deadlock
	bodies := make([]string, len(missing))
	for i, digest := range missing {
		bodies[i] = string(byDigest[digest].Encode())
	}
	return work.QueueExec(ctx, tx, "store the parts of declarations",
		`INSERT INTO mesh.parts SELECT * FROM unnest($1::text[], $2::text[]) ON CONFLICT DO NOTHING`, missing, bodies)
}

// unusedPartsSQL selects at most $2 parts that no node has, and that are not in $1.
const unusedPartsSQL = `
SELECT digest FROM mesh.parts EXCEPT SELECT unnest(ARRAY[wanted, sent, previous]) FROM mesh.node_parts
EXCEPT SELECT unnest($1::text[]) COLLATE "C" LIMIT $2`

// PruneParts deletes one batch of the parts that no node has, and that are not in keep. It reports whether more may remain.
// It deletes nothing while another transaction uses parts. The caller must keep releases from adding any.
func PruneParts(ctx context.Context, tx pgx.Tx, keep []string, batch int) (more bool, _ error) {
	found, err := store.Value[bool](ctx, tx, "look for unused parts", `SELECT EXISTS (`+unusedPartsSQL+`)`, keep, batch)
	if err != nil {
		return false, err
	}
	if !found {
		return false, nil
	}
	err = pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
		return store.Exec(ctx, tx, "lock the parts", `LOCK TABLE mesh.parts NOWAIT`)
	})
	if failure, ok := errors.AsType[*pgconn.PgError](err); ok && failure.Code == lockNotAvailable {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	pruned, err := tx.Exec(ctx, `DELETE FROM mesh.parts WHERE digest IN (`+unusedPartsSQL+`)`, keep, batch)
	if err != nil {
		return false, fmt.Errorf("prune parts: %w", err)
	}
	return pruned.RowsAffected() == int64(batch), nil
}

// lockNotAvailable is PostgreSQL's code for a failure of NOWAIT.
const lockNotAvailable = "55P03"
