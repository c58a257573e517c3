package dashboard

import "github.com/mesh-control/mesh/reconcile/api"

// machineLists holds the bare-metal machines and the sandboxes. Each has a tab beside the nodes only if it is in use.
type machineLists struct {
	Machines  []api.BareMachine
	Sandboxes []api.Sandbox
	Tabs      []link
	Pager     pager
}

func (r *request) loadMachineLists() (machineLists, error) {
	machines, err := callIfAllowed(r, api.MachineList, api.None{})
	if err != nil {
		return machineLists{}, err
	}
	sandboxes, err := callIfAllowed(r, api.SandboxList, api.SandboxListIn{})
	if err != nil {
		return machineLists{}, err
	}
	lists := machineLists{Machines: machines.Machines, Sandboxes: sandboxes.Sandboxes}
	if len(lists.Machines)+len(lists.Sandboxes) > 0 {
		lists.Tabs = r.tabs(
			link{Label: "Nodes", URL: "/nodes", allowed: true},
			link{Label: "Machines", URL: "/machines", allowed: len(lists.Machines) > 0},
			link{Label: "Sandboxes", URL: "/sandboxes", allowed: len(lists.Sandboxes) > 0},
		)
	}
	return lists, nil
}

func machinesPage(r *request) (page, error) {
	lists, err := r.loadMachineLists()
	if err == nil {
		lists.Machines, lists.Pager, err = paginate(r, lists.Machines)
	}
	return page{template: "machines", Title: "Machines", Data: lists}, err
}

func sandboxesPage(r *request) (page, error) {
	lists, err := r.loadMachineLists()
	if err == nil {
		lists.Sandboxes, lists.Pager, err = paginate(r, lists.Sandboxes)
	}
	return page{template: "sandboxes", Title: "Sandboxes", Data: lists}, err
}

func planRemoveSandbox(r *request) (*plan, error) {
	in, back := api.SandboxRef{ID: r.Query("id")}, link{Label: "Sandboxes", URL: "/sandboxes"}
	step := planStep{Title: "delete sandbox " + in.ID + " with its data"}
	return callPlan("Delete a sandbox", "Delete", back, api.SandboxRemove, in, step).needing(in.ID, "a sandbox"), nil
}
