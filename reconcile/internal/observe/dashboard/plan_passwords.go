package dashboard

import (
	"cmp"

	"github.com/mesh-control/mesh/reconcile/api"
)

func protectForm(r *request) (*form, error) {
	return &form{Title: "Set a password for " + r.module(), Help: "Browsers ask visitors for it.", Back: r.backToTab("Domains"), Fields: []field{
		{Name: "user", Label: "User name", Value: "mesh", Required: true},
		{Name: "password", Label: "Password", Secret: true, Required: true, Help: "Only a hash is stored."},
		{Name: "host", Label: "Host name", Help: "Optional. Protects only the routes of this name."},
		{Name: "path", Label: "Path", Help: "Optional. Protects only this path, and those below it."},
	}}, nil
}

func planProtect(r *request) (*plan, error) {
	routes := api.RouteSelector{Target: r.module(), Host: hostName(r.value("host")), Path: r.value("path")}
	in := api.RouteProtectIn{RouteSelector: routes, User: r.value("user"), Password: r.value("password")}
	return &plan{
		Title: "Set a password for " + r.module(), Verb: "Save", Back: r.backToTab("Domains"), apply: changesPassword(api.RouteProtect, in),
		check: rehearsal(api.RouteProtect, in),
		Steps: []planStep{{
			Title:  "require the password of " + in.User + " for " + describeRoutes(routes),
			Detail: "An open route stays open until the next deploy. A changed password applies at once.",
		}},
	}, nil
}

func planUnprotect(r *request) (*plan, error) {
	routes := api.RouteSelector{Target: r.module(), Host: r.Query("host"), Path: r.Query("path")}
	return &plan{
		Title: "Remove a password of " + r.module(), Verb: "Remove", Back: r.backToTab("Domains"), apply: changesPassword(api.RouteUnprotect, routes),
		Steps: []planStep{{Title: "remove the password for " + describeRoutes(routes), Detail: "Visitors need it until the next deploy."}},
	}, nil
}

func describeRoutes(routes api.RouteSelector) string {
	return cmp.Or(routes.Host+routes.Path, "all routes")
}

// changesPassword returns a plan's apply function that calls method, and leads to a deploy if the change needs one.
func changesPassword[In any](method api.Call[In, api.RoutePasswordOut], in In) func(*request) (string, error) {
	return func(r *request) (string, error) {
		out, err := call(r, method, in)
		if err != nil {
			return "", err
		}
		if len(out.Pending) > 0 && r.Can(api.ReleaseStart.Action) {
			return moduleURL(r.module()) + "/apply?saved=1", nil
		}
		return r.backToTab("Domains").URL, nil
	}
}
