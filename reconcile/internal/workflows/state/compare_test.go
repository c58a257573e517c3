package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func TestComputeChanges(t *testing.T) {
	t.Parallel()
	pin, other := schema.Digest([]byte("1")), schema.Digest([]byte("2"))
	current := snapshot{
		repositories: []api.Repository{{URL: "https://forge.example/team/shop.git", Watch: "/srv/shop.git"}},
		assignments: []api.Assignment{
			{Module: "controller", Node: "n1", Origin: inventory.OriginGenesis},
			{Module: "postgres", Node: "n1", Origin: inventory.OriginBrought},
			{Module: "back", Node: "n1", Origin: inventory.OriginHand, At: pin, RolledBack: other},
			{Module: "web", Node: "n1", Origin: inventory.OriginHand, At: pin},
			{Module: "motd", Node: "n2", Origin: inventory.OriginPlacer},
		},
	}
	back, web := schema.MeshAssignment{Module: "back", Node: "n1"}, schema.MeshAssignment{Module: "web", Node: "n1", At: pin}
	released, set := web, back
	night := time.Date(2027, 1, 31, 7, 0, 0, 0, time.UTC)
	current.readAt = night.Add(-time.Hour)
	current.placements = []schema.MeshPlacement{
		{Module: "motd", Replicas: 2, Settings: map[string]string{"text": "a", "colour": "red"}}, {Module: "train", Pool: "gpus", Replicas: 1, To: night},
	}
	placed := func(change func(motd, train *schema.MeshPlacement)) schema.Mesh {
		p := slices.Clone(current.placements)
		change(&p[0], &p[1])
		return schema.Mesh{Placements: p}
	}
	released.At, set.Settings = "", map[string]string{"port": "80"}
	applied := appliedState{Entries: map[string]map[string]appliedEntry{}}
	exported := newOwnership(applied, "", current.toMeshDocument())
	computeChanges(current, current.toMeshDocument(), exported)
	exported.record(false, false)
	for name, c := range map[string]struct {
		document schema.Mesh
		want     []string
	}{
		"exported document":         {document: current.toMeshDocument()},
		"all lists omitted":         {document: schema.Mesh{}},
		"equivalent repository URL": {document: schema.Mesh{Repositories: []schema.MeshRepository{{URL: "git@forge.example:team/shop"}}}},
		"automatic assignments are not removed": {
			document: schema.Mesh{Assignments: []schema.MeshAssignment{}, Repositories: []schema.MeshRepository{}},
			want:     []string{"remove repository https://forge.example/team/shop.git", "remove assignment back@n1", "remove assignment web@n1"},
		},
		"started placement with an equivalent end time": {document: placed(func(motd, train *schema.MeshPlacement) {
			motd.CPUs = 0.0001 // rounds to zero millicores
			motd.Pool, motd.From, train.To = "default", current.readAt.Add(-time.Hour), night.In(time.FixedZone("", 3600))
		})},
		"placement settings changed and removed": {
			document: placed(func(motd, _ *schema.MeshPlacement) { motd.Settings = map[string]string{"text": "b"} }),
			want:     []string{"change placement motd settings.text=b (was a), no settings.colour (was red)"},
		},
		"expired placement": {
			document: placed(func(_, train *schema.MeshPlacement) { train.To = current.readAt }), want: []string{"remove placement train in gpus"},
		},
		"future start for a running placement": {document: placed(func(motd, _ *schema.MeshPlacement) { motd.From = night })},
		"replica assigned manually": {
			document: schema.Mesh{Assignments: []schema.MeshAssignment{back, web, {Module: "motd", Node: "n2"}}, Placements: current.placements},
			want: []string{
				"change assignment motd@n2 now assigned explicitly (was placed)",
				"change placement motd replace the replica that is now assigned explicitly",
			},
		},
		"placement moved to another pool": {
			document: placed(func(_, train *schema.MeshPlacement) { train.Pool = "" }),
			want:     []string{"add placement train replicas=1, to=2027-01-31T07:00:00Z", "remove placement train in gpus"},
		},
		"pin removed": {
			document: schema.Mesh{Assignments: []schema.MeshAssignment{back, released}},
			want:     []string{"change assignment web@n1 no at (was " + pin + ")"},
		},
		"setting changed on a rolled-back module": {
			document: schema.Mesh{Assignments: []schema.MeshAssignment{set, web}},
			want:     []string{"change assignment back@n1 port=80"},
		},
	} {
		d := computeChanges(current, c.document, newOwnership(applied, "", c.document))
		var got []string
		for _, x := range d.summary {
			got = append(got, strings.TrimSpace(strings.Join([]string{x.Action, x.Kind, x.Name, x.Detail}, " ")))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: changes = %q, want %q", name, got, c.want)
		}
		for _, put := range d.assign {
			if put.Module == "back" && (put.At != pin || put.RolledBack != other) {
				t.Errorf("%s: assignment = %+v, want the rollback pin preserved", name, put)
			}
		}
	}
}

func TestCountsShrinkBeforeOthersGrow(t *testing.T) {
	d := changeSet{owner: newOwnership(appliedState{}, "", schema.Mesh{})}
	d.diffCounts([]schema.MeshCount{{Module: "shop", Container: "queue", Count: 4}},
		[]schema.MeshCount{{Module: "shop", Container: "mail", Count: 4}, {Module: "shop", Container: "queue", Count: 1}})
	if len(d.summary) != 2 || d.summary[0].Name != "shop/queue" {
		t.Errorf("changes = %+v, want shop/queue and then shop/mail", d.summary)
	}
}
