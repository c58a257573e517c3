package builds

import (
	"context"
	"encoding/json"
	"fmt"
	"go/version"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/graph"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/git/gitref"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// RecoveredBuild is the build ID of a manifest that a module's backup has, and that the mesh's earlier backup lacks. Its commit may be
// lost too, so the module is not behind until its source differs from that of its last recorded build.
const RecoveredBuild = "recovered"

// moduleBuildState combines a module's source, current manifest, last build and assignments.
type moduleBuildState struct {
	name, repository, path string
	ref, currentRef        string // as it was added, and as [gitref.Current] returns it
	environment            string
	promotedFrom           string // see [api.ModuleStatus.PromotedFrom]
	source                 catalogue.SourceFacts
	problem                string   // error that the catalogue found in the source
	rivals                 []string // other repositories that define the name
	seen                   time.Time
	document               *schema.Module
	manifest               *catalogue.ManifestFacts
	artifacts              map[string]schema.Built // artifacts of the current manifest
	recorded               time.Time
	build                  string // ID of the build that produced the manifest
	recipe                 string // hash of the build rules and toolchain versions that a rebuild would use; empty if never built
	last                   *catalogue.BuildFacts
	lastTargets            []string // the platforms that the last build required, if it succeeded
	nodes                  []string
	newerImages            []string        // see [api.ModuleStatus.NewerImages]
	unneeded               bool            // an optional provider that no module needs
	targets                *schema.Targets // nil if any builder's own platform is right
}

type moduleIndex struct {
	modules   map[string]*moduleBuildState
	refs      map[string]string // [gitref.Current] by repository URL
	bases     baseGraph         // according to the current manifests
	platforms []string          // of the mesh's nodes; the first is the default for a module that no node needs yet

	only          []string // if not nil, the entries of other modules are incomplete
	withDocuments bool     // whether each module.json is loaded
}

func newModuleIndex(only []string, withDocuments bool) *moduleIndex {
	return &moduleIndex{modules: map[string]*moduleBuildState{}, refs: map[string]string{}, bases: baseGraph{}, only: only, withDocuments: withDocuments}
}

func (index *moduleIndex) sortedNames() []string { return slices.Sorted(maps.Keys(index.modules)) }

func (index *moduleIndex) getOrCreate(name string) *moduleBuildState {
	if index.modules[name] == nil {
		index.modules[name] = &moduleBuildState{name: name}
	}
	return index.modules[name]
}

// currentToolchains returns the toolchain version per language: the configured one, or else the one used by
// the newest manifest. A newer Go than the configured one counts too, because the builders follow their toolchain's tag.
func (b *Builds) currentToolchains(manifests map[string]inventory.ManifestRow) map[string]string {
	versions := map[string]string{}
	newest := map[string]time.Time{}
	for _, row := range manifests {
		for language, used := range recipe.UsedToolchains(&row.Document) {
			if row.Recorded.After(newest[language]) {
				versions[language], newest[language] = used, row.Recorded
			}
		}
	}
	usedGo := versions[recipe.Go]
	maps.Copy(versions, b.config.Toolchains)
	if version.IsValid(versions[recipe.Go]) && version.Compare(usedGo, versions[recipe.Go]) > 0 {
		versions[recipe.Go] = usedGo
	}
	return versions
}

func (b *Builds) reasonsModuleNeedsBuild(m *moduleBuildState) []catalogue.Reason {
	if m.unneeded {
		return nil
	}
	return catalogue.Behind(m.source, m.manifest, m.last, m.recipe)
}

// loadModules reads every module's catalogue entry, manifest, last build and assignments.
func (b *Builds) loadModules(ctx context.Context, q inventory.Queryer) (*moduleIndex, error) {
	return b.fillIndex(ctx, q, newModuleIndex(nil, true))
}

func (b *Builds) fillIndex(ctx context.Context, q inventory.Queryer, index *moduleIndex) (*moduleIndex, error) {
	if err := addCatalogueModulesToIndex(ctx, q, index); err != nil {
		return nil, err
	}
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return nil, err
	}
	upstreams, err := readUpstreamTagDigests(ctx, q)
	if err != nil {
		return nil, err
	}
	toolchainImages, err := readToolchainImages(ctx, q, manifests)
	if err != nil {
		return nil, err
	}
	promotions, err := readPromotions(ctx, q)
	if err != nil {
		return nil, err
	}
	toolchains := b.currentToolchains(promotions.withoutCopies(manifests))
	for name, row := range manifests {
		m := index.getOrCreate(name)
		m.recipe = recipe.ForRebuild(&row.Document, toolchains)
		source := row.Document.Source
		m.refuseTakenName(source)
		used := baseImages(row, manifests)
		bases := findBaseImages(used.digests, toolchainImages[name].digests)
		index.bases[name] = modulesOf(bases)
		updateBaseTags(upstreams, bases, manifests)
		m.promotedFrom = promotions[name].environment
		m.manifest = &catalogue.ManifestFacts{
			Digest: row.Digest, Commit: source.Commit, Tree: source.Tree, Promoted: m.promotedFrom != "",
			Recipe: row.Document.Recipe, Moved: movedTags(upstreams, used, toolchainImages[name]), Lost: row.Lost,
		}
		m.recorded, m.build, m.artifacts = row.Recorded, row.Build, row.Document.Artifacts
		if m.repository == "" {
			m.repository, m.path = source.Repository, source.Path
		}
	}
	index.addEnvironmentBases()
	if err := markNewerImages(ctx, q, index, manifests, upstreams); err != nil {
		return nil, err
	}
	if err := markChangedVariables(ctx, q, index, manifests); err != nil {
		return nil, err
	}
	if err := markChangedAddresses(ctx, q, index, manifests); err != nil {
		return nil, err
	}
	if err := addLastBuildsToIndex(ctx, q, index); err != nil {
		return nil, err
	}
	if err := markSuspendedModules(ctx, q, index); err != nil {
		return nil, err
	}
	if err := addAssignedNodesToIndex(ctx, q, index); err != nil {
		return nil, err
	}
	if err := markUnneededProviders(ctx, q, index); err != nil {
		return nil, err
	}
	return index, addTargetsToIndex(ctx, q, index)
}

func addAssignedNodesToIndex(ctx context.Context, q inventory.Queryer, index *moduleIndex) error {
	rows, err := q.Query(ctx, `SELECT module, array_agg(node) FROM mesh.assignments WHERE $1::text[] IS NULL OR module = ANY($1) GROUP BY module`, index.only)
	if err == nil {
		var module string
		var nodes []string
		_, err = pgx.ForEachRow(rows, []any{&module, &nodes}, func() error {
			index.getOrCreate(module).nodes = slices.Sorted(slices.Values(nodes))
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("list each module's nodes: %w", err)
	}
	return nil
}

func addCatalogueModulesToIndex(ctx context.Context, q inventory.Queryer, index *moduleIndex) error {
	rows, err := q.Query(ctx, `
SELECT s.module, s.holder, r.url, r.ref, CASE WHEN r.commit IS NULL THEN '' ELSE coalesce(r.head_ref, '') END,
  r.suspended, s.path, s.commit, s.tree, CASE WHEN $1 THEN s.document END, s.error, s.state, s.seen_at
FROM catalogue.sources s JOIN catalogue.repositories r ON r.id = s.repository_id
WHERE s.module <> '' AND ($2::text[] IS NULL OR s.module = ANY($2)) ORDER BY s.module, s.holder DESC, r.url, s.path`, index.withDocuments, index.only)
	if err != nil {
		return fmt.Errorf("read module sources from the catalogue: %w", err)
	}
	var name, key, ref, headRef, path, problem string
	var holder, suspended bool
	var source catalogue.SourceFacts
	var document []byte
	var seen time.Time
	_, err = pgx.ForEachRow(rows, []any{
		&name, &holder, &key, &ref, &headRef, &suspended, &path, &source.Commit, &source.Tree, &document, &problem, &source.State, &seen,
	}, func() error {
		url, environment := catalogue.SplitSourceKey(key)
		if environment == "" {
			index.refs[url] = gitref.Current(ref, headRef)
		}
		m := index.getOrCreate(name)
		if m.source.State != "" {
			// Two source directories declare this module name. Keep the one that the catalogue chose, and
			// report the conflict.
			if m.problem == "" && problem != "" {
				m.problem = problem
			}
			if url != m.repository && source.State != catalogue.StateRemoved {
				m.rivals = append(m.rivals, url)
			}
			return nil
		}
		m.repository, m.path, m.ref, m.source, m.problem, m.seen = url, path, ref, source, problem, seen
		m.currentRef = gitref.Current(ref, headRef)
		m.environment = environment
		m.source.Uploaded = upload.ModuleOf(url) == name
		if suspended {
			m.source.Suspended = "its repository is suspended and is not polled"
		}
		if len(document) > 0 {
			m.document = &schema.Module{}
			if err := json.Unmarshal(document, m.document); err != nil {
				return fmt.Errorf("decode the stored module.json of module %s: %w", name, err)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read module sources from the catalogue: %w", err)
	}
	return nil
}

// lastBuildsSQL selects the last finished build of each module. Every status request runs this query, and the
// builds table grows without limit. To avoid scanning the table, the query steps through the distinct module
// names in the index and looks up one build for each. $1, unless null, replaces those names.
const lastBuildsSQL = `
WITH RECURSIVE names AS (
  SELECT min(module) AS module FROM mesh.builds WHERE module > '' AND $1::text[] IS NULL
  UNION ALL SELECT (SELECT min(b.module) FROM mesh.builds b WHERE b.module > n.module) FROM names n WHERE n.module IS NOT NULL
)
SELECT last.* FROM (SELECT module FROM names UNION ALL SELECT unnest($1)) n CROSS JOIN LATERAL (
  SELECT module, id, outcome, commit, tree, recipe, coalesce(result->'error'->>'message', ''), coalesce(result->'error'->>'reason', ''),
    CASE WHEN outcome IN ('built', 'unchanged') THEN job->'targets'->'required' END, noticed_commit
  FROM mesh.builds b WHERE b.module = n.module AND outcome <> '' AND outcome <> 'cancelled' AND purpose <> 'candidate'
    AND (outcome = 'built' OR NOT job ? 'promote')
  ORDER BY requested_at DESC LIMIT 1) AS last`

// addLastBuildsToIndex adds each module's last finished build to the index, ignoring cancelled builds, candidates and failed
// promotions.
func addLastBuildsToIndex(ctx context.Context, q inventory.Queryer, index *moduleIndex) error {
	rows, err := q.Query(ctx, lastBuildsSQL, index.only)
	if err != nil {
		return fmt.Errorf("read each module's last build: %w", err)
	}
	var name, outcome, reason, noticed string
	var last catalogue.BuildFacts
	var targets []string
	columns := []any{&name, &last.ID, &outcome, &last.Commit, &last.Tree, &last.Recipe, &last.Message, &reason, &targets, &noticed}
	_, err = pgx.ForEachRow(rows, columns, func() error {
		build := last
		build.Failed = (outcome == string(schema.OutcomeFailed) && !lacksBase(reason) && reason != schema.ReasonBuilderOutdated) ||
			outcome == string(schema.OutcomeRefused)
		m := index.getOrCreate(name)
		m.last, m.lastTargets = &build, slices.Clone(targets)
		if m.build == RecoveredBuild && noticed == m.source.Commit {
			m.manifest.Promoted = true // as after a promotion, a build of the source would replace it with other files
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read each module's last build: %w", err)
	}
	return nil
}

// moduleStatus converts a module's source and build state to its API status.
func (b *Builds) moduleStatus(m *moduleBuildState) api.ModuleStatus {
	status := api.ModuleStatus{
		Module: m.name, Repository: m.repository, Path: m.path, Commit: m.source.Commit, Tree: m.source.Tree,
		Error: m.problem, Nodes: m.nodes, Seen: m.seen, Published: m.recorded, Suspended: m.source.Suspended, Environment: m.environment,
		Rivals: m.rivals, NewerImages: m.newerImages, PromotedFrom: m.promotedFrom,
	}
	if m.manifest != nil {
		status.Digest, status.BuiltFrom = m.manifest.Digest, m.manifest.Commit
	}
	reasons := b.reasonsModuleNeedsBuild(m)
	status.State = catalogue.State(m.source, reasons)
	if m.source.State == "" {
		status.State = catalogue.StateOK // built from a repository that is not watched
		if m.manifest == nil {
			status.State = catalogue.StateRemoved
		}
	}
	for _, reason := range reasons {
		status.Reasons = append(status.Reasons, api.Reason{Code: reason.Code, Message: reason.Message})
	}
	return status
}

// Statuses returns the status of every module, sorted by name.
func (b *Builds) Statuses(ctx context.Context, q inventory.Queryer) ([]api.ModuleStatus, error) {
	return b.StatusesOf(ctx, q, nil)
}

// StatusesOf is like [Builds.Statuses], but returns only the named modules unless names is nil. Each status lists
// its nodes in sorted order.
func (b *Builds) StatusesOf(ctx context.Context, q inventory.Queryer, names []string) ([]api.ModuleStatus, error) {
	index, err := b.fillIndex(ctx, q, newModuleIndex(names, false))
	if err != nil {
		return nil, err
	}
	if names == nil {
		names = index.sortedNames()
	}
	out := make([]api.ModuleStatus, 0, len(names))
	for _, name := range slices.Sorted(slices.Values(names)) {
		if module := index.modules[name]; module != nil {
			out = append(out, b.moduleStatus(module))
		}
	}
	return out, nil
}

// Parts returns the services that each module provides and requires, for the dependency graph. It reads them
// from the module's source. For a module that is in no watched repository, it uses the built manifest
// instead.
func (b *Builds) Parts(ctx context.Context, q inventory.Queryer) ([]graph.Module, error) {
	index := newModuleIndex(nil, true)
	if err := addCatalogueModulesToIndex(ctx, q, index); err != nil {
		return nil, err
	}
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return nil, err
	}
	for name := range manifests {
		index.getOrCreate(name)
	}
	var parts []graph.Module
	for _, name := range index.sortedNames() {
		if document := index.modules[name].document; document != nil {
			parts = append(parts, graph.OfModule(document))
		} else if row, ok := manifests[name]; ok {
			parts = append(parts, graph.OfManifest(&row.Document))
		}
	}
	yieldToOtherProviders(parts, index)
	return parts, nil
}
