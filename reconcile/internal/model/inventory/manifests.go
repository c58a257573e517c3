package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// ManifestRow is a module's current manifest and the build that produced it.
type ManifestRow struct {
	Digest   string
	Document schema.Manifest // shared with other callers; do not modify
	Build    string
	Recorded time.Time
	Lost     bool // its artifacts are missing from the registry
}

// Manifests returns the current manifests, keyed by module.
func Manifests(ctx context.Context, q Queryer) (map[string]ManifestRow, error) {
	rows, err := q.Query(ctx, `SELECT module, digest, build, recorded_at, lost FROM mesh.manifests`)
	if err != nil {
		return nil, fmt.Errorf("list each module's current manifest: %w", err)
	}
	out := map[string]ManifestRow{}
	var digests []string
	var module string
	var row ManifestRow
	_, err = pgx.ForEachRow(rows, []any{&module, &row.Digest, &row.Build, &row.Recorded, &row.Lost}, func() error {
		out[module], digests = row, append(digests, row.Digest)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list each module's current manifest: %w", err)
	}
	documents, err := Documents(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	for module, row := range out {
		row.Document = documents[row.Digest]
		out[module] = row
	}
	return out, nil
}

// manifestCache caches parsed manifests by digest, because composing every node reads the same ones. Entries
// are content-addressed and never go stale.
var manifestCache = struct {
	sync.Mutex
	documents map[string]*schema.Manifest
}{documents: map[string]*schema.Manifest{}}

// maxCachedManifests is the size above which manifestCache is cleared.
const maxCachedManifests = 10_000

// Documents returns the manifests with the given digests, omitting unknown ones. They are cached, so
// callers must not modify them.
func Documents(ctx context.Context, q Queryer, digests []string) (map[string]schema.Manifest, error) {
	shared, err := cachedDocuments(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	out := make(map[string]schema.Manifest, len(shared))
	for digest, document := range shared {
		out[digest] = *document
	}
	return out, nil
}

func cachedDocuments(ctx context.Context, q Queryer, digests []string) (map[string]*schema.Manifest, error) {
	out := make(map[string]*schema.Manifest, len(digests))
	var missing []string
	manifestCache.Lock()
	for _, digest := range digests {
		if document, ok := manifestCache.documents[digest]; ok {
			out[digest] = document
		} else {
			missing = append(missing, digest)
		}
	}
	manifestCache.Unlock()
	if len(missing) == 0 {
		return out, nil
	}
	rows, err := q.Query(ctx, `SELECT digest, document FROM mesh.manifest_documents WHERE digest = ANY($1)`, missing)
	if err != nil {
		return nil, fmt.Errorf("read manifests by digest: %w", err)
	}
	var digest string
	var text []byte
	_, err = pgx.ForEachRow(rows, []any{&digest, &text}, func() error {
		var document schema.Manifest
		err := json.Unmarshal(text, &document)
		out[digest] = &document
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read manifest %s: %w", digest, err)
	}
	manifestCache.Lock()
	defer manifestCache.Unlock()
	if len(manifestCache.documents)+len(missing) > maxCachedManifests {
		clear(manifestCache.documents)
	}
	for _, digest := range missing {
		if document, found := out[digest]; found {
			manifestCache.documents[digest] = document
		}
	}
	return out, nil
}

// manifestsToCompose is [Manifests] without their builds. It copies each document only once.
func manifestsToCompose(ctx context.Context, q Queryer) (map[string]compose.Manifest, error) {
	var modules, digests []string
	if err := q.QueryRow(ctx, `SELECT array_agg(module), array_agg(digest) FROM mesh.manifests`).Scan(&modules, &digests); err != nil {
		return nil, fmt.Errorf("list each module's current manifest: %w", err)
	}
	documents, err := cachedDocuments(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	manifests := make(map[string]compose.Manifest, len(modules))
	for i, module := range modules {
		manifest := compose.Manifest{Digest: digests[i]}
		if document := documents[manifest.Digest]; document != nil {
			manifest.Document = *document
		}
		manifests[module] = manifest
	}
	return manifests, nil
}

// CurrentDigest returns the digest of a module's current manifest, or "" if it has not been built.
func CurrentDigest(ctx context.Context, q Queryer, module string) (string, error) {
	return store.Value[string](ctx, q, "look up the current manifest of "+module,
		`SELECT coalesce((SELECT digest FROM mesh.manifests WHERE module = $1), '')`, module)
}

// readPinnedManifests reads the manifests that assignments are pinned to.
func readPinnedManifests(ctx context.Context, q Queryer) ([]schema.Manifest, error) {
	digests, err := store.Rows(ctx, q, pgx.RowTo[string], "read pinned manifests",
		`SELECT DISTINCT pinned FROM mesh.assignments WHERE pinned IS NOT NULL`)
	if err != nil {
		return nil, err
	}
	documents, err := Documents(ctx, q, digests)
	return slices.Collect(maps.Values(documents)), err
}

// RecordManifest sets a module's current manifest. It locks assignments until tx ends; otherwise a concurrent
// assignment could be validated against the previous manifest.
func RecordManifest(ctx context.Context, tx pgx.Tx, digest string, manifest schema.Manifest, build string) error {
	document, err := schema.Canonical(manifest)
	if err != nil {
		return fmt.Errorf("encode manifest for module %s: %w", manifest.Module, err)
	}
	if err := LockAssignments(ctx, tx); err != nil {
		return fmt.Errorf("store manifest for module %s: acquire the database lock on assignments: %w", manifest.Module, err)
	}
	if err := endRollback(ctx, tx, digest, manifest); err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.manifests (module, digest, document, build) VALUES ($1, $2, $3, $4)
ON CONFLICT (module) DO UPDATE SET digest = excluded.digest, document = excluded.document,
  build = excluded.build, recorded_at = excluded.recorded_at, lost = false`, manifest.Module, digest, document, build)
	if err == nil {
		err = addToManifestHistory(ctx, tx, manifest.Module, digest, document)
	}
	if err != nil {
		return fmt.Errorf("store manifest for module %s: %w", manifest.Module, err)
	}
	return nil
}

// RecordEarlierManifest stores a manifest without making it current, so that it can still be released or pinned.
func RecordEarlierManifest(ctx context.Context, tx pgx.Tx, digest string, manifest schema.Manifest) error {
	document, err := schema.Canonical(manifest)
	if err == nil {
		_, err = tx.Exec(ctx, `INSERT INTO mesh.manifest_documents (module, digest, document) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
			manifest.Module, digest, document)
	}
	if err != nil {
		return fmt.Errorf("store an earlier manifest of module %s: %w", manifest.Module, err)
	}
	return nil
}

// FoundManifest records that a module's artifacts, which were missing from the registry, are present again.
func FoundManifest(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "mark the manifest of module "+module+" as present in the registry",
		`UPDATE mesh.manifests SET lost = false WHERE module = $1 AND lost`, module)
}

// addToManifestHistory stores a module manifest so that it stays available after newer builds.
func addToManifestHistory(ctx context.Context, tx pgx.Tx, module, digest string, document []byte) error {
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.manifest_documents (module, digest, document) VALUES ($1, $2, $3)
ON CONFLICT (module, digest) DO UPDATE SET recorded_at = excluded.recorded_at`, module, digest, document)
	return err
}

// digestPattern matches a manifest digest or a prefix of one. Fewer than four digits would be too ambiguous.
var digestPattern = regexp.MustCompile(`^(sha256:)?[0-9a-f]{4,64}$`)

// FindManifest returns a current or past manifest of a module by digest or unique prefix.
func FindManifest(ctx context.Context, q Queryer, module, prefix string) (compose.Manifest, error) {
	var found compose.Manifest
	if !digestPattern.MatchString(prefix) {
		return found, invalidInputError("invalid manifest digest %q: expected a digest or a prefix of at least four hex digits", prefix)
	}
	rows, err := q.Query(ctx, `
SELECT digest, document FROM mesh.manifest_documents WHERE module = $1 AND starts_with(digest, $2) ORDER BY digest`,
		module, "sha256:"+strings.TrimPrefix(prefix, "sha256:"))
	if err != nil {
		return found, fmt.Errorf("look up a manifest of module %s by digest: %w", module, err)
	}
	var digests []string
	var digest string
	var document []byte
	_, err = pgx.ForEachRow(rows, []any{&digest, &document}, func() error {
		digests, found = append(digests, digest), compose.Manifest{Digest: digest}
		return json.Unmarshal(document, &found.Document)
	})
	switch {
	case err != nil:
		return found, fmt.Errorf("look up a manifest of module %s by digest: %w", module, err)
	case len(digests) == 0:
		return found, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("manifest %s of %s was never built or has been deleted", prefix, module),
			Remedy: "mesh builds --module " + module + " lists its builds",
		}
	case len(digests) > 1:
		return found, invalidInputError("digest prefix matches several manifests of %s: %s", module, strings.Join(digests, ", "))
	}
	return found, nil
}

// ResolvePin is like [FindManifest], with a more specific error for a missing manifest. The error says
// whether the manifest was never built or was deleted by registry cleanup. For a deleted manifest, it
// includes the command to rebuild it.
func ResolvePin(ctx context.Context, c *extension.Context, q Queryer, module, prefix string) (compose.Manifest, error) {
	found, err := FindManifest(ctx, q, module, prefix)
	var missing *api.Error
	if c.Builds == nil || !errors.As(err, &missing) || missing.Code != api.CodeNotFound {
		return found, err
	}
	source, err := c.Builds.SourceOf(ctx, q, module, "sha256:"+strings.TrimPrefix(prefix, "sha256:"))
	switch {
	case err != nil:
		return found, err
	case source == nil:
		missing.Message = fmt.Sprintf("manifest %s of %s was never built", prefix, module)
	default:
		missing.Message = fmt.Sprintf("manifest %s of %s was built but has been deleted from the registry", prefix, module)
		missing.Remedy = fmt.Sprintf("mesh build %s --ref %s rebuilds it", strings.TrimSpace(source.Repository+" "+source.Path), source.Commit)
	}
	return found, missing
}
