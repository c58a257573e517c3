package dashboard

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// launchCaller gives helpers that make several calls the behaviour of [call] and [callIfAllowed]: a call outlives the page, and a refused one is
// not repeated.
type launchCaller struct{ r *request }

func (c launchCaller) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	if slices.Contains(c.r.refused, path) {
		return nil, &api.Error{Code: api.CodeForbidden, Message: c.r.User() + " may not call " + strings.TrimPrefix(path, apiPrefix)}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	out, err := c.r.Post(ctx, path, body)
	if api.HasCode(err, api.CodeForbidden) {
		c.r.refused = append(slices.Clip(c.r.refused), path)
	}
	return out, err
}

// planLaunch shows what `mesh launch` finds. The action's permission covers reading the source: the same operator could have the
// catalogue fetch any URL.
func (r *request) planLaunch(o api.InspectIn, fields launchFields) (*plan, error) {
	found, err := r.draftLaunch(o)
	if err != nil {
		return nil, fields.blame(err)
	}
	name, address := found.Module.Name, apiclient.ExpectedURL(r.ctx, launchCaller{r}, found.Module)
	p := &plan{
		Title: "Launch " + name, Verb: "Launch", Back: backToHome, Steps: launchSteps(found, o.Credential != nil), Questions: launchQuestions(found),
		Facts: []fact{{"Found", found.Found}, {"Source", found.describeSource()}},
	}
	if address != "" {
		p.Facts = append(p.Facts, fact{"Address", address})
	}
	if all := apiclient.ExpectedURLs(r.ctx, launchCaller{r}, found.Module); len(all) > 1 {
		p.Facts = append(p.Facts, fact{"Also public", strings.Join(all[1:], ", ")})
	}
	p.Decisions, p.Notes = found.Decisions, found.OtherNotes()
	p.basis = []any{p.Facts, found.Exists, found.Replaces, found.grants}
	if o.Repository != "" { // a repository can change before the confirmation. A pasted file cannot, and may have secrets
		p.basis = []any{p.basis, found.Module}
	}
	if found.Replaces != "" {
		p.TypedName, p.Verb = name, "Take over "+name
		p.warn(name+" exists, and comes from "+found.Replaces, "This source takes over its data, config and domains. For a separate module, choose another name.")
	} else if found.Exists {
		p.TypedName = name
		p.warn(name+" exists", "This launch deploys over it, with its data, config and domains. For a separate module, choose another name.")
	}
	access, err := r.accessTo(name)
	if err != nil {
		return nil, err
	}
	p.Blocked = launchObstacles(found, access)
	p.apply = func(r *request) (string, error) {
		in, err := found.prepare(r, p.answers)
		if err != nil {
			return "", err
		}
		location, err := startOperation(r, api.OperationLaunch, in)
		return location + "&" + url.Values{"again": {r.relaunchURL()}, "address": {address}}.Encode(), err
	}
	return p, nil
}

func launchSteps(found *launchDraft, hasCredential bool) []planStep {
	source := planStep{Title: "add the source"}
	if len(found.Files) > 0 {
		source.Detail = "The mesh generates and stores " + strings.Join(slices.Sorted(maps.Keys(found.Files)), " and ") + "."
	}
	steps := []planStep{source}
	if hasCredential {
		steps = append(steps, planStep{Title: "store the repository's credential, encrypted", Detail: "It replaces any that the repository has."})
	}
	if names := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(found.Missing), maps.Keys(found.Config))))); len(names) > 0 {
		steps = append(steps, planStep{Title: "store " + count(len(names), "variable") + ", encrypted", Detail: strings.Join(names, ", ")})
	}
	steps = append(steps, planStep{Title: "build " + found.Module.Name + ", and any provider or ingress that it lacks", Detail: "It uses the newest commit."})
	if len(found.Lacking) > 0 {
		steps = append(steps, planStep{Title: "grant it access to its node", Detail: strings.Join(found.Lacking, ", ")})
	}
	return append(steps, planStep{Title: "release that build", Detail: releaseDetail})
}

// The prefixes of the names of a launch's questions.
const variableQuestion, grantQuestion = "variable-", "grant-"

// variableField has several lines, because a browser would remove the line breaks of a pasted file or key.
func variableField(name string) field {
	f := field{Name: variableQuestion + name, Label: name, Kind: fieldLines, Required: true, Secret: true, Help: "The Compose file requires a value."}
	if strings.HasPrefix(name, schema.ConfigFilePrefix) {
		f.Pasted = true
		f.Help = "The Compose file mounts this file. Paste its content, which is stored encrypted."
	}
	return f
}

// variableValue returns the value of a variable that was entered in a field with several lines. A file retains its last line break.
func variableValue(name, text string) string {
	if strings.HasPrefix(name, schema.ConfigFilePrefix) {
		return text
	}
	return trimSingleLine(text)
}

func launchQuestions(found *launchDraft) (questions []field) {
	for _, name := range found.Missing {
		questions = append(questions, variableField(name))
	}
	for _, grant := range found.Lacking {
		questions = append(questions, field{
			Name: grantQuestion + url.QueryEscape(grant), Label: "Grant " + grant, Kind: fieldCheckbox, Required: true,
			Help: "This can give the file's authors root on the node, or access to other modules. Grant it only if you trust them.",
		})
	}
	return questions
}

// launchObstacles lists the permissions that the operator lacks, so that a launch does not stop halfway.
func launchObstacles(found *launchDraft, access api.AccessOut) (blocked []api.Blocked) {
	for _, action := range found.actions() {
		switch {
		case access.Allows(action):
		case action == api.ModuleGrantChange.Action && len(found.Lacking) > 0:
			blocked = append(blocked, api.Blocked{
				Message: "the Compose file asks for access to the node, which you may not grant: " + strings.Join(found.Lacking, ", "),
				Remedy:  "remove that from the file, or ask an operator with the permission " + action,
			})
		default:
			blocked = append(blocked, api.Blocked{Message: "this launch requires the permission " + action, Remedy: "ask an administrator"})
		}
	}
	return blocked
}

// relaunchURL returns this form, with the input that is not secret.
func (r *request) relaunchURL() string {
	query := url.Values{}
	for _, name := range repeatableFields {
		if value := r.value(name); value != "" {
			query.Set(name, value)
		}
	}
	return r.http.URL.Path + "?" + query.Encode()
}
