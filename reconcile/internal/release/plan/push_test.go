package plan_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

var onlyShop = plan.Selection{Modules: map[string]bool{"shop": true}}

func TestChooserLeavesOutWhatIsHeldBack(t *testing.T) {
	nodes := nodeLists{"n1": "blog=1 db=1 shop=1 -> blog=2 db=2 shop=2 shop@n1"}
	rejectShop := func(p *plan.Pending) {
		p.Rejections = plan.Rejections{"shop": {{Module: "shop", Node: "n1", Content: p.Nodes["n1"].Wanted.Content("shop")}}}
	}
	moveDB := func(p *plan.Pending) {
		p.Moves = []plan.AddressMove{{Provider: "db", Nodes: []string{"n1"}, Consumers: map[string][]string{"shop": {"n1"}}}}
	}
	for name, c := range map[string]struct {
		selection     plan.Selection
		edits         []func(*plan.Pending)
		sent, blocked string
	}{
		"nothing":          {sent: "blog=2 db=2 shop=2 shop@n1"},
		"unselected":       {selection: onlyShop, sent: "blog=1 db=1 shop=2 shop@n1"},
		"a failed version": {edits: []func(*plan.Pending){rejectShop}, sent: "blog=2 db=2 shop=1", blocked: "shop RolledBack"},
		"a retried one": {
			selection: plan.Selection{Retry: true}, edits: []func(*plan.Pending){rejectShop}, sent: "blog=2 db=2 shop=2 shop@n1",
		},
		"being scaled": {
			edits: []func(*plan.Pending){func(p *plan.Pending) { p.Scaled = []string{"blog"} }},
			sent:  "blog=1 db=2 shop=2 shop@n1", blocked: "blog BeingScaled",
		},
		"partly deleted": {
			edits: []func(*plan.Pending){func(p *plan.Pending) {
				p.Holds = map[string]moduledata.Hold{"shop": {Kind: moduledata.UnfinishedRemoval}}
			}},
			sent: "blog=2 db=2", blocked: "shop DataDeleted",
		},
		"a provider whose consumer stays": {
			edits: []func(*plan.Pending){rejectShop, moveDB}, sent: "blog=2 db=1 shop=1", blocked: "db AwaitsConsumer, shop RolledBack",
		},
		"a consumer whose provider is not selected": {
			selection: onlyShop, edits: []func(*plan.Pending){moveDB}, sent: "blog=1 db=1 shop=1", blocked: "shop AwaitsProvider",
		},
	} {
		t.Run(name, func(t *testing.T) {
			pending := plan.Pending{Mesh: nodes.mesh(t)}
			for _, edit := range c.edits {
				edit(&pending)
			}
			got := plan.NewChooser(pending, c.selection).Choose("n1")
			if differing := parts.Changed(got.Next, setOf(t, "n1", c.sent)); len(differing) > 0 || reasonsOf(got.Blocked) != c.blocked {
				t.Errorf("%v differ from %q, and %q is blocked, want %q", differing, c.sent, reasonsOf(got.Blocked), c.blocked)
			}
		})
	}
}

func TestReviewedPlanIsRefusedOnlyIfItsOwnModulesHaveChanged(t *testing.T) {
	const reviewed = "blog=1 db=1 shop=1 -> blog=1 db=1 shop=2"
	unreviewed := onlyShop
	unreviewed.Unreviewed = true
	for name, c := range map[string]struct {
		selection plan.Selection
		now, want string
	}{
		"another module was built":    {onlyShop, "blog=1 db=1 shop=1 -> blog=2 db=1 shop=2", api.NodePushed},
		"another module was released": {onlyShop, "blog=2 db=1 shop=1 blog@n1 -> blog=2 db=1 shop=2 blog@n1", api.NodePushed},
		"its module was built":        {onlyShop, "blog=1 db=1 shop=1 -> blog=1 db=1 shop=3", api.PushConflict},
		"its module was unassigned":   {onlyShop, "blog=1 db=1 shop=1 -> blog=1 db=1", api.PushConflict},
		"its module got a login":      {onlyShop, "blog=1 db=1 shop=1 -> blog=1 db=1 shop=2 shop@n1", api.PushConflict},
		"nobody has seen the plan":    {unreviewed, "blog=1 db=1 shop=1 -> blog=1 db=1 shop=3", api.NodePushed},
		"it covers every module":      {plan.Selection{}, "blog=1 db=1 shop=1 -> blog=2 db=1 shop=2", api.PushConflict},
	} {
		t.Run(name, func(t *testing.T) {
			before := plan.NewChooser(plan.Pending{Mesh: nodeLists{"n1": reviewed}.mesh(t)}, c.selection)
			now := plan.NewChooser(plan.Pending{Mesh: nodeLists{"n1": c.now}.mesh(t)}, c.selection)
			if got := now.Review("n1", before.Hash(before.Choose("n1"))).Result; got.State != c.want {
				t.Errorf("result = %+v, want %s", got, c.want)
			}
		})
	}
}

func TestUnfinishedRolloutKeepsOtherPushesOffItsNodes(t *testing.T) {
	for name, c := range map[string]struct {
		selection plan.Selection
		want      string
	}{
		"a push":            {plan.Selection{}, api.PushConflict},
		"a commit's deploy": {onlyShop, api.PushConflict},
		"the rollout":       {plan.Selection{IsRollout: true}, api.NodePushed},
		"a node's rollback": {plan.Selection{RollsBack: true}, api.NodePushed},
	} {
		t.Run(name, func(t *testing.T) {
			chooser := plan.NewChooser(plan.Pending{Mesh: twoReplicas.mesh(t), Rollouts: map[string]string{"n1": "abc"}}, c.selection)
			if got := chooser.Admit(chooser.Choose("n1"), true).Result; got.State != c.want {
				t.Errorf("result = %+v, want %s", got, c.want)
			}
		})
	}
}

func TestDividePushOrdersTheReleases(t *testing.T) {
	for name, c := range map[string]struct {
		nodes nodeLists
		whole bool
		want  plan.Part // of shop
	}{
		"unrelated": {nodes: nodeLists{"n1": "blog=1 shop=1 -> blog=2 shop=2"}},
		"whole":     {nodes: twoReplicas, whole: true, want: plan.Part{Whole: true}},
		"after provider": {
			nodes: nodeLists{"n1": "db=1 shop=1 -> db=2 shop=2"}, want: plan.Part{Providers: []string{"db"}, Awaits: []string{"db"}},
		},
		"takes a port": {nodes: nodeLists{"n1": "blog=1:8080 shop=1 -> blog=2 shop=2:8080"}, want: plan.Part{Partners: []string{"blog"}}},
	} {
		t.Run(name, func(t *testing.T) {
			chooser := plan.NewChooser(plan.Pending{Mesh: c.nodes.mesh(t)}, plan.Selection{})
			in := plan.PushInput{Whole: c.whole, Desired: desiredOf(chooser.Mesh)}
			for _, node := range slices.Sorted(maps.Keys(c.nodes)) {
				in.Reviewed = append(in.Reviewed, chooser.Admit(chooser.Choose(node), true))
			}
			in.Scopes = plan.PushScopes(in.Reviewed)
			if got := plan.DividePush(in).Releases["shop"].Part; fmt.Sprint(got) != fmt.Sprint(c.want) {
				t.Errorf("part = %+v, want %+v", got, c.want)
			}
		})
	}
}
