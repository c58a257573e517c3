package dashboard

import (
	"cmp"
	"net/url"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

var backToNodes = link{Label: "Nodes", URL: "/nodes"}

func (r *request) backToNode() link {
	name := r.http.PathValue("node")
	return link{Label: name, URL: "/nodes/" + url.PathEscape(name)}
}

func inviteNodeForm(*request) (*form, error) {
	return &form{Title: "Invite a node", Back: backToNodes, Fields: []field{
		{Name: "name", Label: "Name", Required: true, Help: "Lower-case letters, digits and dashes."},
		{Name: "cloud-init", Label: "How it joins", Kind: fieldChoice, Choices: []choice{
			{"", "With a command, on a machine that has mesh-host"}, {"amd64", "With cloud-init, on a new amd64 server"}, {"arm64", "With cloud-init, on a new arm64 server"},
		}},
		{Name: "minutes", Label: "Minutes for which the invitation is valid", Kind: fieldNumber, Value: "15", Required: true},
	}}, nil
}

func planInviteNode(r *request) (*plan, error) {
	valid := time.Duration(r.numberValue("minutes")) * time.Minute
	if valid <= 0 || r.numberValue("minutes") > 24*60 {
		return nil, invalidField("minutes", "enter 1 to 1440")
	}
	in := api.NodeInviteIn{Node: r.value("name"), ValidSeconds: int(valid.Seconds()), CloudInit: r.value("cloud-init") != "", Arch: r.value("cloud-init")}
	return &plan{
		Title: "Invite a node", Verb: "Invite", Back: backToNodes, check: rehearsal(api.NodeInvite, in), blamed: "name",
		Steps: []planStep{{Title: "let one machine join as " + in.Node + " within " + formatDuration(valid)}},
		issue: func(r *request) (*issued, error) {
			out, err := call(r, api.NodeInvite, in)
			use := "Run this command on the machine, as root."
			if in.CloudInit {
				use = "Paste this as the user data of a new Debian or Ubuntu server."
			}
			return &issued{
				Title: "Invitation for " + in.Node, Use: use, Text: cmp.Or(out.CloudInit, out.Command), Notes: out.Notes, Next: backToNodes,
			}, err
		},
	}, nil
}

func planCordon(r *request) (*plan, error) {
	node := r.backToNode()
	return callPlan("Cordon "+node.Label, "Cordon", node, api.NodeCordon, api.NodeCordonIn{Node: node.Label},
		planStep{Title: "block new assignments to " + node.Label, Detail: "Its modules keep running."}), nil
}

func planUncordon(r *request) (*plan, error) {
	node := r.backToNode()
	return &plan{
		Title: "Uncordon " + node.Label, Verb: "Uncordon", Back: node,
		Steps: []planStep{{Title: "allow new assignments to " + node.Label, Detail: "Modules that return to it start with its next push."}},
		apply: func(r *request) (string, error) {
			if _, err := call(r, api.NodeUncordon, api.NodeRef{Node: node.Label}); err != nil || !r.Can(api.DeliveryPush.Action) {
				return node.URL, err
			}
			if pending, err := r.planOfNode(node.Label); err != nil || !pending.Behind {
				return node.URL, err
			}
			return node.URL + "/push", nil
		},
	}, nil
}

func (r *request) planOfNode(name string) (api.NodePlan, error) {
	out, err := call(r, api.DeliveryPlan, api.PlanIn{Nodes: []string{name}})
	if err != nil || len(out.Nodes) == 0 {
		return api.NodePlan{}, cmp.Or(err, error(&api.Error{Code: api.CodeNotFound, Message: name + " has no plan: it has left the mesh, or has just joined"}))
	}
	return out.Nodes[0], nil
}

func planDrain(r *request) (*plan, error) {
	node := r.backToNode()
	preview, err := call(r, api.NodeDrainPreview, api.NodeDrainIn{Node: node.Label})
	if err != nil {
		return nil, err
	}
	pending, err := r.planOfNode(node.Label)
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Drain " + node.Label, Verb: "Drain", Back: node, Steps: []planStep{{Title: "cordon " + node.Label}}}
	for _, m := range preview.Modules {
		effect, notes := m.Describe()
		p.Steps = append(p.Steps, planStep{Title: "module " + m.Module + " " + effect, Detail: strings.Join(notes, "\n")})
	}
	p.Steps = append(p.Steps, planStep{Title: "push " + node.Label + ", with any pending changes", Changes: pending.Changes})
	p.addObstacles(pending)
	p.apply = func(r *request) (string, error) {
		return startOperation(r, api.OperationDrain, api.NodeDrainIn{Node: node.Label, Modules: preview.Off()})
	}
	return p, nil
}
