package dashboard

import (
	"encoding/json"
	"net/url"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// plan describes what confirming an action would do.
type plan struct {
	Title     string
	Verb      string // label of the confirming button
	Back      link
	Saved     string // reports the change that led to this plan
	From, To  api.Version
	ToLabel   string   // describes To, if it is not the exact version that the action uses
	Facts     []fact   // describe what the plan is about
	Notes     []string // on those facts
	Decisions []string // the notes that the operator may have to act on
	Steps     []planStep
	Parts     []planPart // replace Steps in a plan for several modules
	Warnings  []api.PlanWarning
	Leftovers []api.Leftover // of an operator who is removed
	Blocked   []api.Blocked
	Nothing   string // if set, why there is nothing to apply
	Instead   []link // other actions that may help
	TypedName string // if set, the operator must type it, because data is at stake
	// Questions ask for input that only the plan could know to need. apply finds it in answers.
	Questions []field
	answers   url.Values

	blamed string // the field of the form that gets a refusal, unless that names another

	changesImage bool // the release replaces an image that the mesh has not built

	// basis holds what the plan depends on besides its steps. It must not include a secret, because its hash is shown.
	basis any
	// basisSuffices leaves the steps out of the hash. Those of a release come and go as other modules change.
	basisSuffices bool
	// check returns the controller's refusal of a form's input, before the plan is shown. It may be nil.
	check func(*request) error
	// apply makes the change, and returns the page that shows its progress.
	apply func(*request) (location string, err error)
	// issue replaces apply in a plan that creates or reveals a credential.
	issue func(*request) (*issued, error)
}

type fact struct{ Label, Text string }

// planPart is one module's share of a plan.
type planPart struct {
	Title    string
	Facts    []fact
	Warnings []api.PlanWarning
	Steps    []planStep
}

type planStep struct {
	Title, Detail string
	Changes       []api.Change
}

// issued is a credential. It is shown in the response to the confirmation, and at no URL.
type issued struct {
	Title, Use string
	Text       string
	Notes      []string
	Next       link
	Stored     bool // the operator can request it again
}

// Applicable reports whether the plan can be confirmed.
func (p *plan) Applicable() bool { return len(p.Blocked) == 0 && p.Nothing == "" }

// Hash identifies the plan.
func (p *plan) Hash() string {
	identity := []any{p.basis}
	if !p.basisSuffices {
		identity = append(identity, p.Steps)
	}
	text, _ := json.Marshal(identity) // both hold only plain data
	return schema.Digest(text)
}

// callPlan returns a plan that calls one method, and then returns to back.
func callPlan[In, Out any](title, verb string, back link, method api.Call[In, Out], in In, steps ...planStep) *plan {
	return &plan{Title: title, Verb: verb, Back: back, Steps: steps, check: rehearsal(method, in), apply: func(r *request) (string, error) {
		_, err := call(r, method, in)
		return back.URL, err
	}}
}

// blaming attributes a refusal of the plan to a field of its form.
func (p *plan) blaming(field string) *plan {
	p.blamed = field
	return p
}

// warn skips a repeated message, because every node may have the same problem.
func (p *plan) warn(message, remedy string) {
	if slices.ContainsFunc(p.Warnings, func(w api.PlanWarning) bool { return w.Message == message }) {
		return
	}
	p.Warnings = append(p.Warnings, api.PlanWarning{Message: message, Remedy: remedy})
}

// needing leaves nothing to apply if the URL lacks a parameter.
func (p *plan) needing(parameter, what string) *plan {
	if parameter == "" {
		p.Nothing = "choose " + what
	}
	return p
}
