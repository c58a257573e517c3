package reconciletest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Repository is the URL of the fake repository that contains every test module, under modules/NAME.
const Repository = "https://forge.example/modules.git"

// RecordCatalogueHeartbeat records a catalogue heartbeat that stays valid for the rest of the test.
func (m *Mesh) RecordCatalogueHeartbeat() {
	m.T.Helper()
	key, err := catalogue.NewKey()
	if err == nil {
		_, err = m.Pool.Exec(m.T.Context(), `
WITH again AS (UPDATE catalogue.instances SET led_at = now() RETURNING 1)
INSERT INTO catalogue.instances (fingerprint, public_key, poll, seen_at, led_at)
SELECT $1, $2, '1 hour', now(), now() WHERE NOT EXISTS (SELECT FROM again)`, key.Fingerprint, key.Public)
	}
	if err != nil {
		m.T.Fatal(err)
	}
}

// Source adds a version of a module to the catalogue's tables, as if the catalogue had found it in a new
// commit.
func (m *Mesh) Source(module, version string) {
	m.T.Helper()
	document, err := json.Marshal(schema.Module{Name: module})
	if err == nil {
		_, err = m.Pool.Exec(m.T.Context(), `
WITH repository AS (
  INSERT INTO catalogue.repositories (url, ref, state, last_success) VALUES ($1, '', 'ok', now())
  ON CONFLICT (url) DO UPDATE SET url = excluded.url RETURNING id)
INSERT INTO catalogue.sources (module, holder, repository_id, path, commit, tree, blob, document, state, seen_at)
SELECT $2, true, id, $3, $4, $5, '', $6, 'ok', now() FROM repository
ON CONFLICT (module) WHERE holder DO UPDATE SET commit = excluded.commit, tree = excluded.tree`,
			Repository, module, "modules/"+module, Hex40(module+version), Hex40("tree"+module+version), document)
	}
	if err != nil {
		m.T.Fatal(err)
	}
}

// SetSourceError records that the catalogue found a module's source invalid, removed or in conflict.
func (m *Mesh) SetSourceError(module, state, problem string) {
	m.T.Helper()
	if _, err := m.Pool.Exec(m.T.Context(), `UPDATE catalogue.sources SET state = $2, error = $3, holder = $2 <> 'conflict' WHERE module = $1`,
		module, state, problem); err != nil {
		m.T.Fatal(err)
	}
}

// Manifest returns a valid module manifest with one container. The optional editFn can modify it.
//
// The manifest has an outdated recipe hash, so the controller will report that the module needs a rebuild.
// For an up-to-date manifest, pass the result to [Current].
func Manifest(module, version string, editFn func(*schema.Manifest)) schema.Manifest {
	image := Digest(module + version)
	m := schema.Manifest{
		Schema: 1, Module: module, Recipe: Digest("recipe"),
		Source: schema.Source{
			Repository: Repository, Path: "modules/" + module, Ref: "refs/heads/main", Commit: Hex40(module + version), Tree: Hex40("tree" + module + version),
		},
		Artifacts: map[string]schema.Built{
			"server": {Kind: "image", Digest: image, Size: 10, MediaType: "application/vnd.oci.image.manifest.v1+json", Platforms: []string{"linux/amd64"}},
		},
		Resources: []schema.Resource{{ID: "run", Type: "container", Image: schema.RegistryName + "/modules/" + module + "/server@" + image}},
	}
	if editFn != nil {
		editFn(&m)
	}
	return m
}

// Current marks a manifest as built with the current build rules, by setting its recipe hash. The module then
// needs a rebuild only if its source changes.
func Current(m *schema.Manifest) { m.Recipe = recipe.ForRebuild(m, nil) }

// Result returns a successful build result for a manifest.
func Result(m schema.Manifest) schema.Result {
	now := time.Now().UTC().Truncate(time.Microsecond)
	document, _ := schema.Canonical(m)
	return schema.Result{
		Schema: 1, ID: rand.Text(), Outcome: schema.OutcomeBuilt, Repository: m.Source.Repository, Path: m.Source.Path, Ref: m.Source.Ref,
		Module: m.Module, Commit: m.Source.Commit, Tree: m.Source.Tree, Digest: schema.Digest(document), Manifest: &m,
		Builder: "b", Started: now, Ended: now, Log: "cloning " + m.Source.Path + "\n",
	}
}

// Hold records build results, makes their manifests current and recomposes all nodes.
func (m *Mesh) Hold(results ...schema.Result) {
	m.T.Helper()
	m.Transact(func(tx pgx.Tx) error {
		for _, result := range results {
			if err := builds.Adopt(m.T.Context(), tx, "test", result); err != nil {
				return err
			}
		}
		nodes, err := inventory.NodeNames(m.T.Context(), tx)
		if err != nil {
			return err
		}
		return m.scheduleRecompose(tx, nodes)
	})
}

// Work is a build job that a fake builder has taken from the queue.
type Work struct {
	schema.Job
	builder *Builder
}

// Say publishes a progress message for the build.
func (w Work) Say(phase schema.Phase, line string) {
	w.builder.m.Publish(w.builder.conn,
		bus.Message{Exchange: bus.Answers, Key: bus.KeyBuildProgress(w.ID), CorrelationID: w.ID},
		schema.Progress{ID: w.ID, Phase: phase, Line: line, Builder: w.builder.node, At: time.Now().UTC()})
}

// Cancelled reports whether the build was cancelled. Like a real builder, it finds out by publishing a
// message with the build's cancellation routing key. The broker has a route for that key only if the build
// was cancelled.
func (w Work) Cancelled() bool {
	ctx, cancel := context.WithTimeout(w.builder.m.T.Context(), testenv.Timeout)
	defer cancel()
	return w.builder.conn.Publish(ctx, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyBuildCancelled(w.ID), CorrelationID: w.ID, Body: []byte(`{}`),
	}) == nil
}

// Builder is a fake builder with its own broker account.
type Builder struct {
	m    *Mesh
	node string
	conn *bus.Conn
}

// Builder starts a fake builder that calls buildFn for each job and publishes the result, unless it is nil.
func (m *Mesh) Builder(node string, buildFn func(Work) *schema.Result) *Builder {
	m.T.Helper()
	return m.startBuilder(node, m.Dial(node, bus.BuilderAccount), buildFn)
}

// OutdatedBuilder is like [Mesh.Builder] for a builder of release 0.6, which cannot parse a job that has a protocol.
func (m *Mesh) OutdatedBuilder(node string, buildFn func(Work) *schema.Result) *Builder {
	m.T.Helper()
	conn := m.dialAs(bus.BuilderAccount(node, rand.Text()), "builder "+node)
	return m.startBuilder(node, conn, func(w Work) *schema.Result {
		if w.Protocol == 0 {
			return buildFn(w)
		}
		now := time.Now().UTC()
		return &schema.Result{
			Schema: schema.Version, Outcome: schema.OutcomeRefused, Builder: node, Started: now, Ended: now,
			Error: &schema.BuildError{Reason: schema.ReasonMalformedJob, Message: "protocol: unknown field"},
		}
	})
}

func (m *Mesh) startBuilder(node string, conn *bus.Conn, buildFn func(Work) *schema.Result) *Builder {
	b := &Builder{m: m, node: node, conn: conn}
	m.consumeQueue(b.conn, bus.Builds, func(d bus.Delivery) {
		job, err := schema.ParseJob("job", d.Body)
		if err != nil {
			m.T.Errorf("parse job: %v", err)
			return
		}
		if r := buildFn(Work{*job, b}); r != nil {
			r.ID = job.ID
			b.Answer(*r)
		}
	})
	return b
}

// Answer publishes a build result, whether or not this builder received the job.
func (b *Builder) Answer(r schema.Result) {
	b.m.Publish(b.conn, bus.Message{Exchange: bus.Answers, Key: bus.KeyBuildResult, CorrelationID: r.ID}, r)
}
