package dashboard

import "github.com/mesh-control/mesh/reconcile/api"

func removeForm(r *request) (*form, error) {
	m, err := r.loadModule("")
	return &form{Title: "Remove " + m.Module, Back: backToModule(m), Fields: []field{{
		Name: "delete-data", Label: "Also delete its volumes and databases", Kind: fieldCheckbox,
		Help: "Otherwise they stay, and the next deploy of the module uses them again.",
	}, {
		Name: "no-backup", Label: "Write no restore point (--no-backup)", Kind: fieldCheckbox,
		Help: "Otherwise the deletion can be undone for seven days.",
	}}}, err
}

func planRemove(r *request) (*plan, error) {
	in := api.ModuleRemoveIn{Module: r.module(), DeleteData: r.value("delete-data") != "", NoBackup: r.value("no-backup") != ""}
	dryRun := in
	dryRun.DryRun = true
	preview, err := call(r, api.ModuleRemove, dryRun)
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Remove " + in.Module, Verb: "Remove", Back: link{Label: in.Module, URL: moduleURL(in.Module)}, TypedName: in.Module}
	for _, item := range preview.Removed {
		p.Steps = append(p.Steps, planStep{Title: "remove " + item})
	}
	for _, item := range preview.Kept {
		p.Steps = append(p.Steps, planStep{Title: "keep " + item})
	}
	if in.DeleteData && !preview.Saves && preview.HasData {
		p.warn("the volumes and databases below are deleted permanently", "only a backup can bring them back")
	}
	p.apply = func(r *request) (string, error) {
		return startOperation(r, api.OperationRemove, api.RemoveIn{Module: in.Module, DeleteData: in.DeleteData, NoBackup: in.NoBackup, Confirmed: preview.Removed})
	}
	return p, nil
}

func planCancelRemoval(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	title := "Cancel the removal of " + m.Module
	active, err := call(r, api.OperationList, api.OperationListIn{Module: m.Module, Active: true})
	if err != nil {
		return nil, err
	}
	for _, op := range active.Operations {
		if op.Kind == api.KindRemove {
			p := callPlan(title, "Cancel the removal", link{Label: "Removal", URL: operationURL(op)}, api.OperationCancel, api.OperationCancelIn{ID: op.ID},
				planStep{Title: "stop " + op.Name(), Detail: "Deleted data stays deleted, and the module does not start again by itself."})
			p.basis = op.ID
			return p, nil
		}
	}
	return &plan{Title: title, Back: backToModule(m), Nothing: "no removal is in progress"}, nil
}
