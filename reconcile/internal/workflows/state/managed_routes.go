package state

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/routeconditions"
	"github.com/mesh-control/mesh/schema"
)

var addressLists = managedList[schema.MeshAddressList]{
	kind: "allowed-addresses", readAction: api.RouteList.Action, name: schema.MeshAddressList.ID,
	field: func(d *document) *[]schema.MeshAddressList { return &d.AllowedAddresses },
	read:  readAddressLists,
	compared: func(e schema.MeshAddressList) map[string]string {
		return map[string]string{"from": summariseRanges(e.From)}
	},
	module: func(e schema.MeshAddressList) string { return selectedModule(routesOfList(e)) },
	put: func(ctx context.Context, w *writer, e schema.MeshAddressList, _ *schema.MeshAddressList) error {
		in := api.RouteProtectIn{RouteSelector: routesOfList(e), Conditions: &api.RouteConditions{From: e.From}}
		return changeProtection(ctx, w, api.RouteProtect, in)
	},
	remove: func(ctx context.Context, w *writer, e schema.MeshAddressList) error {
		return changeProtection(ctx, w, api.RouteRemoveConditions, api.RouteConditionsRef{RouteSelector: routesOfList(e), From: true})
	},
}

var forwardAuths = managedList[schema.MeshForwardAuth]{
	kind: "forward-auth", readAction: api.RouteList.Action, name: schema.MeshForwardAuth.ID,
	field:    func(d *document) *[]schema.MeshForwardAuth { return &d.ForwardAuth },
	read:     readForwardAuths,
	compared: func(e schema.MeshForwardAuth) map[string]string { return flatten(e.Auth) },
	module:   func(e schema.MeshForwardAuth) string { return selectedModule(routesOfAuth(e)) },
	put: func(ctx context.Context, w *writer, e schema.MeshForwardAuth, _ *schema.MeshForwardAuth) error {
		in := api.RouteProtectIn{RouteSelector: routesOfAuth(e), Conditions: &api.RouteConditions{Auth: new(api.RouteAuth(e.Auth))}}
		return changeProtection(ctx, w, api.RouteProtect, in)
	},
	remove: func(ctx context.Context, w *writer, e schema.MeshForwardAuth) error {
		return changeProtection(ctx, w, api.RouteRemoveConditions, api.RouteConditionsRef{RouteSelector: routesOfAuth(e), Auth: true})
	},
}

func readAddressLists(ctx context.Context, v *view) ([]storedEntry[schema.MeshAddressList], error) {
	conditions, err := routeconditions.List(ctx, v.Tx)
	if err != nil {
		return nil, err
	}
	var lists []schema.MeshAddressList
	for _, c := range conditions {
		if !c.Removed && c.From != nil {
			lists = append(lists, schema.MeshAddressList{Target: c.Target, Previews: c.Previews, Host: c.Host, Path: c.Path, From: c.From})
		}
	}
	return unversioned(lists, nil)
}

func readForwardAuths(ctx context.Context, v *view) ([]storedEntry[schema.MeshForwardAuth], error) {
	conditions, err := routeconditions.List(ctx, v.Tx)
	if err != nil {
		return nil, err
	}
	var auths []schema.MeshForwardAuth
	for _, c := range conditions {
		if !c.Removed && c.Auth != nil {
			auths = append(auths, schema.MeshForwardAuth{Target: c.Target, Previews: c.Previews, Host: c.Host, Path: c.Path, Auth: schema.MeshAuth(*c.Auth)})
		}
	}
	return unversioned(auths, nil)
}

func routesOfList(e schema.MeshAddressList) api.RouteSelector {
	return api.RouteSelector{Target: e.Target, Previews: e.Previews, Host: e.Host, Path: e.Path}
}

func routesOfAuth(e schema.MeshForwardAuth) api.RouteSelector {
	return api.RouteSelector{Target: e.Target, Previews: e.Previews, Host: e.Host, Path: e.Path}
}

func selectedModule(routes api.RouteSelector) string {
	if routes.Previews {
		return ""
	}
	return routes.Target
}

// summariseRanges returns a line that differs for different lists.
func summariseRanges(ranges []string) string {
	const shown = 8
	if len(ranges) <= shown {
		return fmt.Sprint(ranges)
	}
	return fmt.Sprintf("%v and %d more (%s)", ranges[:shown], len(ranges)-shown, api.Short(schema.Digest(fmt.Append(nil, ranges))))
}

// changeProtection is like call, and notes the warnings and the modules that still need a deploy.
func changeProtection[In any](ctx context.Context, w *writer, method api.Call[In, api.RoutePasswordOut], in In) error {
	out, err := method.Do(ctx, w.calls, in)
	if err != nil {
		return err
	}
	notes := out.Warnings
	if w.Parent.Part != nil { // the deploy of a commit pushes them next
		out.Pending = nil
	}
	for _, module := range out.Pending {
		notes = append(notes, "the routes of "+module+" keep their present protection until it is deployed or pushed")
	}
	for _, note := range notes {
		if !slices.Contains(w.notes, note) {
			w.notes = append(w.notes, note)
		}
	}
	return nil
}

// findMissingProtections lists the passwords and conditions that cannot wait, because the next push would serve their routes to everyone.
func findMissingProtections(waiting []api.StateChange) (missing []api.StateMissing) {
	for _, change := range waiting {
		if change.Action != api.StateAdd {
			continue
		}
		switch change.Kind {
		case passwords.kind:
			missing = append(missing, api.StateMissing{
				Reason: passwordMissing, Name: change.Name, Message: "the password of " + change.Name + " cannot be set", Remedy: change.Detail,
			})
		case addressLists.kind, forwardAuths.kind:
			missing = append(missing, api.StateMissing{
				Reason: ModuleUnknown, Name: change.Module, Message: "the " + change.Kind + " of " + change.Name + " cannot be set", Remedy: change.Detail,
			})
		}
	}
	return missing
}
