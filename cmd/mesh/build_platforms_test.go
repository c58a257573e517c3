package main

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const amd64, arm64 = "linux/amd64", "linux/arm64"

// joinARM adds a node that reports the platform linux/arm64.
func (m *mesh) joinARM(name string) *reconciletest.Machine {
	n := m.Join(name)
	n.Report(func(r *schema.Report) { r.Agent.Platform = arm64 })
	reconciletest.Until(m.t, name+" is arm64", func() bool {
		var platform string
		m.Pool.QueryRow(m.t.Context(), `SELECT platform FROM mesh.nodes WHERE name = $1`, name).Scan(&platform)
		return platform == arm64
	})
	return n
}

// connectPlatformBuilder connects a fake builder with the account that the controller issues.
func (m *mesh) connectPlatformBuilder(n *reconciletest.Machine, build func(schema.Job) schema.Result) {
	t := m.t
	m.run("builder", "issue", "--node", n.Name).wantExit(exitDone)
	var account schema.Credential
	json.Unmarshal(m.builderSecret(n, "broker"), &account)
	conn := bus.Dial(t.Context(), bus.Config{URL: account.URL, Fingerprints: []string{m.Broker.Fingerprint},
		Name: bus.WithProtocol(n.Name)})
	var consuming sync.WaitGroup
	consuming.Go(func() {
		conn.Consume(t.Context(), bus.Builds, 1, func(ctx context.Context, d bus.Delivery) error {
			job, err := schema.ParseJob("job", d.Body)
			if err != nil {
				t.Error(err)
				return nil
			}
			result := build(*job)
			result.ID = job.ID
			body, _ := json.Marshal(result)
			return conn.Publish(ctx, bus.Message{Exchange: bus.Answers, Key: bus.KeyBuildResult, CorrelationID: job.ID, Body: body})
		})
	})
	t.Cleanup(func() { conn.Close(); consuming.Wait() })
}

// builtFor returns a result in which the module web is a bundle for the given platforms.
func builtFor(platforms ...string) schema.Result {
	return builtResult("web", "1", func(manifest *schema.Manifest) {
		built := schema.Built{
			Kind: schema.KindBundle, Digest: digest("tar"), MediaType: schema.MediaTypeTar, Platforms: platforms, Image: digest(strings.Join(platforms, " ")),
		}
		if len(platforms) > 1 {
			built.Variants = map[string]schema.Variant{}
			for _, platform := range platforms {
				built.Variants[platform] = schema.Variant{Digest: digest("tar " + platform), Image: digest(platform)}
			}
		}
		manifest.Artifacts["server"], manifest.Resources[0].Image = built, schema.RegistryName+"/modules/web/server@"+built.Image
		reconciletest.Current(manifest)
	})
}

func declined(job schema.Job) schema.Result {
	return schema.Result{
		Schema: 1, Outcome: schema.OutcomeRefused, Repository: job.Repository, Path: job.Path, Module: job.Module, Builder: "b",
		Started: time.Now(), Ended: time.Now(), Error: &schema.BuildError{Reason: schema.ReasonPlatformUnavailable, Message: "no emulator"},
	}
}

func (m *mesh) wantBehindForPlatform(want bool) {
	m.t.Helper()
	if out := m.run("behind", "-o", "json").stdout; strings.Contains(out, "PlatformNeeded") != want {
		m.t.Errorf("behind = %s, want PlatformNeeded: %t", out, want)
	}
}

func TestLongModuleIsBuiltForThePlatformsOfItsNodes(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.Hold(builtFor(amd64))
	jobs := make(chan schema.Job, 8)
	m.connectPlatformBuilder(m.Join("n1"), func(job schema.Job) schema.Result {
		jobs <- job
		if job.Targets == nil {
			return builtFor(amd64)
		}
		return builtFor(job.Targets.Required...)
	})
	build := func(args ...string) *schema.Targets {
		t.Helper()
		m.run(append([]string{"build"}, args...)...).wantExit(exitDone)
		if len(jobs) != 1 {
			t.Fatalf("the builder received %d jobs, want 1", len(jobs))
		}
		return (<-jobs).Targets
	}
	if got := build("web"); got != nil {
		t.Errorf("targets in a mesh of one platform = %+v, want none", got)
	}

	m.joinARM("pi")
	m.wantBehindForPlatform(false)
	if got := build("web"); got == nil || !slices.Equal(got.Required, []string{amd64}) || !slices.Equal(got.Optional, []string{arm64}) {
		t.Errorf("targets of an unassigned module = %+v, want amd64 and optionally arm64", got)
	}

	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("assign", "web", "--node", "pi")
	m.wantBehindForPlatform(true)
	if got := build("--behind"); got == nil || !slices.Equal(got.Required, []string{amd64, arm64}) {
		t.Errorf("targets = %+v, want both platforms", got)
	}
	m.wantBehindForPlatform(false)
	for node, platform := range map[string]string{"n1": amd64, "pi": arm64} {
		reconciletest.Until(t, node+" gets its own image", func() bool { return strings.Contains(m.run("plan", node, "-o", "json").stdout, digest(platform)) })
	}
}

func TestLongDeclinedBuildGoesToAnotherBuilder(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.Hold(builtFor(amd64))
	n1, pi := m.Join("n1"), m.joinARM("pi")
	m.run("assign", "web", "--node", "pi")
	m.connectPlatformBuilder(n1, declined)
	m.run("build", "web").wantExit(exitFailed).wantStdout("PlatformUnavailable")

	m.connectPlatformBuilder(pi, func(job schema.Job) schema.Result {
		if !job.Targets.Native {
			t.Errorf("targets = %+v, want a native build", job.Targets)
		}
		return builtFor(arm64)
	})
	reconciletest.Until(t, "both builders consume", func() bool {
		return reconciletest.Do(m.Mesh, api.BuildRequest, api.BuildRequestIn{Behind: true}).Consumers == 2 // the failed module is not built
	})
	for range 2 { // the broker alternates, so one of these goes to n1 first
		m.run("build", "web").wantExit(exitDone)
	}
	var offeredAgain bool
	if err := m.Pool.QueryRow(t.Context(), `SELECT bool_or(outcome = 'built' AND job->'targets'->'declined' ? 'n1') FROM mesh.builds`).Scan(&offeredAgain); err != nil || !offeredAgain {
		t.Errorf("a build succeeded after n1 declined it: %t, %v, want true", offeredAgain, err)
	}
}
