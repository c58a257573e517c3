package builds_test

import (
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

func upstreamManifest(digest string) schema.Manifest {
	return newManifest("web", "1", func(m *schema.Manifest) {
		m.Artifacts["server"] = schema.Built{
			Kind: schema.KindUpstream, Digest: digest, Size: 10, MediaType: "application/vnd.oci.image.manifest.v1+json", Platforms: []string{"linux/amd64"},
			Upstream: &schema.BuiltUpstream{Reference: tag, Digest: digest},
		}
		m.Resources[0].Image = schema.RegistryName + "/modules/web/server@" + digest
		withCurrentRecipe(m)
	})
}

func TestLongMovedUpstreamTagMarksModuleBehind(t *testing.T) {
	m := newMesh(t)
	client := m.PollUpstreamTags()
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	first := pushRandomImageToTag(t, client)
	m.Source("web", "1")
	m.RecordBuilds(upstreamManifest(first))
	m.Assign("web", "n1")
	m.PlanAndPush("n1")
	declaration := n.NextDeclaration()
	n.ReportApplied(declaration)
	if image := findResource(t, declaration, "web/run").Image; !strings.HasSuffix(image, "@"+first) {
		t.Fatalf("image = %s, want digest %s", image, first)
	}
	if web := m.ModuleStatus("web"); web.State != catalogue.StateOK {
		t.Fatalf("module before the tag moved = %+v, want ok", web)
	}

	second := pushRandomImageToTag(t, client)
	reconciletest.Until(t, "the module is behind", func() bool { return m.ModuleStatus("web").State == catalogue.StateBehind })
	reasons := m.ModuleStatus("web").Reasons
	if len(reasons) != 1 || reasons[0].Code != catalogue.UpstreamMoved || !strings.Contains(reasons[0].Message, tag) {
		t.Errorf("reasons = %+v, want UpstreamMoved for the tag", reasons)
	}
	m.Recompose("n1")
	if plan := m.PlanNode("n1"); len(plan.Changes) != 0 {
		t.Errorf("changes before rebuilding = %+v, want none", plan.Changes)
	}

	// A rebuild must use the upstream image's new digest, although the module's source and build recipe are
	// unchanged.
	jobs := make(chan schema.Job, 1)
	m.Builder("n2", func(w reconciletest.Work) *schema.Result {
		jobs <- w.Job
		r := buildResult(upstreamManifest(second))
		r.Digest = reconciletest.Digest("second")
		return &r
	})
	if out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}); len(out.Builds) != 1 {
		t.Fatalf("builds = %+v, want one", out.Builds)
	}
	if job := <-jobs; job.Current != nil {
		t.Errorf("job.Current = %+v, want nil to force a rebuild", job.Current)
	}
	reconciletest.Until(t, "the module is current", func() bool { return m.ModuleStatus("web").State == catalogue.StateOK })
	n.ReportApplied(declaration)
	m.PlanAndPush("n1")
	if image := findResource(t, n.WaitForDeclarationAfter(declaration), "web/run").Image; !strings.HasSuffix(image, "@"+second) {
		t.Errorf("image after build and push = %s, want digest %s", image, second)
	}
}

func TestLongUnreachableUpstreamKeepsLastDigest(t *testing.T) {
	m := newMesh(t)
	client := m.PollUpstreamTags()
	m.Source("web", "1")
	m.RecordBuilds(upstreamManifest(pushRandomImageToTag(t, client)))
	pushRandomImageToTag(t, client)
	reconciletest.Until(t, "the module is behind", func() bool { return m.ModuleStatus("web").State == catalogue.StateBehind })
	reference, err := registry.ParseReference(tag)
	if err != nil {
		t.Fatal(err)
	}
	if err := client.DeleteTag(t.Context(), registry.Tag{Repository: reference.CarriedRepository(), Name: "1"}); err != nil {
		t.Fatal(err)
	}
	reconciletest.Until(t, "the tag lookup fails", func() bool {
		var failing bool
		err := m.Pool.QueryRow(t.Context(), `SELECT failing_since IS NOT NULL FROM mesh.upstreams WHERE reference = $1`, tag).Scan(&failing)
		return err == nil && failing
	})
	if web := m.ModuleStatus("web"); web.State != catalogue.StateBehind {
		t.Errorf("module = %+v, want still behind", web)
	}
	finding := func() bool {
		for _, f := range mustCall(m, api.SystemSelfCheck, api.None{}).Findings {
			if f.Check == "builds.upstreams" && strings.Contains(f.Message, tag) {
				return true
			}
		}
		return false
	}
	if finding() {
		t.Error("unexpected finding after the first failure")
	}
	if _, err := m.Pool.Exec(t.Context(), `UPDATE mesh.upstreams SET failing_since = failing_since - interval '25 hours'`); err != nil {
		t.Fatal(err)
	}
	if !finding() {
		t.Error("no finding after a day of failures")
	}
	m.RecordBuilds(newManifest("web", "2", nil))
	reconciletest.Until(t, "the finding for the unused tag disappears", func() bool { return !finding() })
}

func TestOnlyThePollOfLocalTagsCommitsAsynchronously(t *testing.T) {
	m := newMesh(t)
	client := m.PollUpstreamTags()
	_, err := m.Pool.Exec(t.Context(), `
DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET synchronous_commit = on', current_database()); END $$;
CREATE TABLE public.commits (synchronous text);
CREATE FUNCTION public.record_commit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN INSERT INTO public.commits VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
CREATE TRIGGER record_commit AFTER INSERT OR UPDATE ON mesh.upstreams FOR EACH ROW EXECUTE FUNCTION public.record_commit()`)
	if err != nil {
		t.Fatal(err)
	}
	m.Stop()
	m.Config.UpstreamInterval = 0
	m.Start()
	m.Source("web", "1")
	m.RecordBuilds(upstreamManifest(pushRandomImageToTag(t, client)))
	for _, poll := range []struct{ key, want string }{{extension.LocalTagsKey, "off"}, {"all", "on"}} {
		m.TriggerReconciler(extension.UpstreamsKind, poll.key)
		reconciletest.Until(t, "the poll "+poll.key+" commits with synchronous_commit = "+poll.want, func() bool {
			deleted, err := m.Pool.Exec(t.Context(), `DELETE FROM public.commits WHERE synchronous = $1`, poll.want)
			return err == nil && deleted.RowsAffected() > 0
		})
	}
}

// A module whose base image comes from another module must be rebuilt when that module publishes a new image.
func TestNewBaseImageMarksModuleBehind(t *testing.T) {
	m := newMesh(t)
	client := m.PollUpstreamTags()
	const base = schema.RegistryName + "/modules/sdk/image"
	publish := func(name string) string {
		t.Helper()
		image, err := random.Image(1024, 1)
		if err != nil {
			t.Fatal(err)
		}
		pushed, err := client.PushImage(t.Context(), "modules/sdk/image", image)
		if err != nil {
			t.Fatal(err)
		}
		sdk := newManifest("sdk", name, func(m *schema.Manifest) {
			m.Resources, m.Artifacts = nil, map[string]schema.Built{"image": {
				Kind: schema.KindImage, Digest: pushed.Digest, Size: pushed.Size, MediaType: pushed.MediaType, Platforms: []string{"linux/amd64"},
			}}
		})
		if _, err := client.PublishManifest(t.Context(), sdk, nil, nil); err != nil {
			t.Fatal(err)
		}
		return pushed.Digest
	}
	m.Source("web", "1")
	first := publish("1")
	m.RecordBuilds(newManifest("web", "1", func(m *schema.Manifest) {
		artifact := m.Artifacts["server"]
		artifact.Bases = map[string]string{base: first, tag: first}
		m.Artifacts["server"] = artifact
		withCurrentRecipe(m)
	}))
	if web := m.ModuleStatus("web"); web.State != catalogue.StateOK {
		t.Fatalf("module on the newest base = %+v, want ok", web)
	}
	publish("2")
	reconciletest.Until(t, "the module is behind", func() bool { return m.ModuleStatus("web").State == catalogue.StateBehind })
	if reasons := m.ModuleStatus("web").Reasons; len(reasons) != 1 || reasons[0].Code != catalogue.UpstreamMoved ||
		!strings.Contains(reasons[0].Message, base) {
		t.Errorf("reasons = %+v, want UpstreamMoved for the base image", reasons)
	}
}
