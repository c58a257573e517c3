package dashboard

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/access/signin"
)

var backToPeople = link{Label: "People", URL: "/people"}

func peoplePage(r *request) (page, error) {
	list, err := call(r, api.OperatorList, api.None{})
	if err != nil {
		return page{}, err
	}
	roles, err := call(r, api.RoleList, api.None{})
	if err != nil {
		return page{}, err
	}
	passwords, err := r.SignIn.Passwords(r.ctx)
	if err != nil {
		return page{}, err
	}
	operators, pages, err := paginate(r, list.Operators)
	return page{template: "people", Title: "People", Data: struct {
		Operators []api.Operator
		Roles     []api.Role
		Pager     pager
		Passwords map[string]*signin.PasswordOrigin
	}{operators, roles.Roles, pages, passwords}}, err
}

// grantFields returns the fields for a role and its scope.
func (r *request) grantFields() ([]field, error) {
	list, err := call(r, api.RoleList, api.None{})
	if err != nil {
		return nil, err
	}
	role := field{Name: "role", Label: "Role", Kind: fieldChoice, Value: "viewer"}
	for _, each := range list.Roles {
		role.Choices = append(role.Choices, choice{each.Name, strings.TrimSuffix(each.Name+": "+each.Summary, ": ")})
	}
	return []field{role, {Name: "scope", Label: "Limited to", Help: "Optional, such as module/shop, environment/staging, tenant/a or node/n1."}}, nil
}

func (r *request) grantValue() (api.Grant, error) {
	grant := api.Grant{Role: r.value("role"), Scope: r.value("scope")}
	return grant, inField("scope", iam.CheckScope(r.Host.Context(), grant.Scope))
}

func invitePersonForm(r *request) (*form, error) {
	fields, err := r.grantFields()
	name := field{Name: "name", Label: "Name", Required: true, Help: "Lower-case letters, digits and dashes."}
	return &form{Title: "Invite a person", Back: backToPeople, Fields: append([]field{name}, fields...)}, err
}

func planInvitePerson(r *request) (*plan, error) {
	grant, err := r.grantValue()
	if err != nil {
		return nil, err
	}
	in := api.OperatorAddIn{Name: r.value("name"), Grants: []api.Grant{grant}}
	p := &plan{
		Title: "Invite a person", Verb: "Invite", Back: backToPeople, check: rehearsal(api.OperatorAdd, in), blamed: "name",
		Steps: []planStep{{Title: "create the operator " + in.Name + " as " + in.Grants[0].String()}, {Title: "create a link with which they choose a password"}},
		issue: func(r *request) (*issued, error) {
			if _, err := call(r, api.OperatorAdd, in); err != nil {
				return nil, err
			}
			return r.issueInvitation(in.Name)
		},
	}
	return p, r.reviewGrant(p, grant)
}

func (r *request) reviewGrant(p *plan, grant api.Grant) error {
	review, err := callIfAllowed(r, api.GrantReview, grant)
	p.Warnings = review.Warnings
	return err
}

func planPasswordLink(r *request) (*plan, error) {
	name := r.Query("name")
	p := &plan{
		Title: "Create a password link", Verb: "Create the link", Back: backToPeople,
		Steps: []planStep{{
			Title: "create a link with which " + name + " chooses a password",
			Detail: "Their present password and sessions end when the link is used. Their context file keeps working, " +
				"so after a leak they must also download a new one.",
		}},
		issue: func(r *request) (*issued, error) { return r.issueInvitation(name) },
	}
	return p.needing(name, "an operator"), nil
}

func (r *request) issueInvitation(operator string) (*issued, error) {
	out, err := call(r, api.SignInInvite, api.OperatorRef{Name: operator})
	if err != nil {
		return nil, err
	}
	invitation := &issued{
		Title: "Invitation for " + operator, Use: "Send it to them privately. It sets their password, and works once, within a day.",
		Text: out.PublicURL + out.Path, Next: backToPeople,
	}
	if out.PublicURL == "" {
		invitation.Text = cmp.Or(r.http.Header.Get("Origin"), "https://"+r.http.Host) + out.Path // mesh dashboard --local serves plain HTTP
		invitation.Notes = []string{"The dashboard has no public address, so this link may not work on another computer. " +
			"Run mesh route expose dashboard HOST, and then choose Password link under People."}
	}
	return invitation, nil
}

func grantForm(r *request) (*form, error) {
	fields, err := r.grantFields()
	name := field{Name: "name", Label: "Operator", Value: r.Query("name"), Required: true}
	return &form{Title: "Grant a role", Back: backToPeople, Fields: append([]field{name}, fields...)}, err
}

func planGrant(r *request) (*plan, error) {
	grant, err := r.grantValue()
	if err != nil {
		return nil, err
	}
	in := api.OperatorGrantIn{Name: r.value("name"), Grant: grant}
	step := planStep{Title: "grant " + in.String() + " to " + in.Name}
	p := callPlan("Grant a role", "Grant", backToPeople, api.OperatorGrant, in, step).blaming("name")
	return p, r.reviewGrant(p, grant)
}

func planRevoke(r *request) (*plan, error) {
	in := api.OperatorGrantIn{Name: r.Query("name"), Role: r.Query("role"), Scope: r.Query("scope")}
	p := callPlan("Revoke a role", "Revoke", backToPeople, api.OperatorRevoke, in, planStep{Title: "revoke " + in.String() + " from " + in.Name})
	return p.needing(in.Name, "an operator's role"), nil
}

func planRemovePerson(r *request) (*plan, error) {
	in := api.OperatorRef{Name: r.Query("name")}
	step := planStep{Title: "remove the operator " + in.Name, Detail: "Their token and sessions stop working at once."}
	p := callPlan("Remove a person", "Remove", backToPeople, api.OperatorRemove, in, step).needing(in.Name, "an operator")
	if !p.Applicable() {
		return p, nil
	}
	// The list is not among the steps, so the person cannot delay the removal by adding to it.
	out, err := call(r, api.OperatorLeftovers, in)
	if err != nil {
		p.warn("cannot list what "+in.Name+" leaves behind", err.Error())
	}
	p.Leftovers = out.Leftovers
	return p, nil
}

func roleForm(r *request) (*form, error) {
	list, err := call(r, api.RoleList, api.None{})
	if err != nil {
		return nil, err
	}
	var role api.Role
	if i := slices.IndexFunc(list.Roles, func(role api.Role) bool { return role.Name == r.Query("name") }); i >= 0 {
		role = list.Roles[i]
	}
	return &form{Title: "Define a role", Back: backToPeople, Fields: []field{
		{Name: "name", Label: "Name", Value: role.Name, Required: true},
		{Name: "summary", Label: "Description", Value: role.Summary},
		{Name: "actions", Label: "Permissions", Kind: fieldLines, Value: strings.Join(role.Actions, "\n"), Required: true,
			Help: "One per line, such as mesh:*:read or mesh:config:write."},
	}}, nil
}

func planRole(r *request) (*plan, error) {
	role := api.Role{Name: r.value("name"), Summary: r.value("summary"), Actions: r.listValue("actions")}
	step := planStep{Title: "create or replace the role " + role.Name, Detail: strings.Join(role.Actions, "\n")}
	return callPlan("Define a role", "Save", backToPeople, api.RolePut, role, step).blaming("name"), nil
}

func planRemoveRole(r *request) (*plan, error) {
	in := api.RoleRef{Name: r.Query("name")}
	return callPlan("Remove a role", "Remove", backToPeople, api.RoleRemove, in, planStep{Title: "remove the role " + in.Name}).needing(in.Name, "a role"), nil
}
