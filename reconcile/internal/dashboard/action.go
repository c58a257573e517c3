package dashboard

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// action is a change. GET shows its plan, and POST to the same URL applies that plan if it is still current.
type action struct {
	path       string
	permission string
	plan       func(*request) (*plan, error)
}

var actions = []action{
	{"/modules/{module}/build", api.BuildRequest.Action, planBuild},
	{"/modules/{module}/deploy", api.ReleaseStart.Action, planDeploy},
	{"/modules/{module}/rollback", api.ReleaseStart.Action, planRollback},
	{"/modules/{module}/scale", api.ReleaseStart.Action, planScale},
	{"/modules/{module}/restart", api.ResourceRestart.Action, planRestart},
	{"/approvals/{batch}/approve", api.BatchApprove.Action, planApproval},
}

// plan describes what confirming an action would do.
type plan struct {
	Title    string
	Verb     string // label of the confirming button
	Back     link
	From, To api.Version
	ToLabel  string // describes To, if it is not the exact version that the action uses
	Replicas *int   // the requested number, if the plan is to scale
	Steps    []planStep
	Warnings []api.PlanWarning
	Blocked  []api.Blocked
	Nothing  string // if set, why there is nothing to apply
	Instead  []link // other actions that may help

	// basis holds what the plan depends on besides its steps.
	basis any
	// apply makes the change, and returns the page that shows its progress.
	apply func(*request) (location string, err error)
}

type planStep struct {
	Title, Detail string
	Changes       []api.Change
}

// Applicable reports whether the plan can be confirmed.
func (p *plan) Applicable() bool { return len(p.Blocked) == 0 && p.Nothing == "" }

// Hash identifies the plan.
func (p *plan) Hash() string {
	text, _ := json.Marshal([]any{p.Steps, p.basis}) // both hold only plain data
	return schema.Digest(text)
}

func (a action) show(r *request, w http.ResponseWriter) error {
	if !r.Can(a.permission) {
		return r.forbidden(a.permission)
	}
	p, err := a.plan(r)
	if err == nil {
		r.writePage(w, a.planPage(r, p, false))
	}
	return err
}

func (a action) planPage(r *request, p *plan, stale bool) page {
	shown := page{template: "plan", Title: p.Title, Stream: sessionURL(a.permission, r.module()), Data: struct {
		*plan
		Stale      bool
		URL, Token string
	}{p, stale, r.http.URL.RequestURI(), rand.Text()}}
	if stale {
		shown.status = http.StatusConflict
	}
	return shown
}

var errStalePlan = &api.Error{Code: api.CodeConflict, Message: "the plan changed after it was shown"}

func (a action) confirm(r *request, w http.ResponseWriter) error {
	token, hash := r.http.PostFormValue("token"), r.http.PostFormValue("plan")
	if token == "" || hash == "" {
		return invalidInput("the form has no plan; open the action's page and confirm it there")
	}
	key := newSubmissionKey(r.User(), r.http.URL.RequestURI(), token)
	location, err := r.submissions.once(key, func() (string, error) {
		// A second click cancels the browser's first request, which must still finish. Each call has its own timeout.
		detached := *r
		detached.ctx = context.WithoutCancel(r.ctx)
		return a.applyIfCurrent(&detached, hash)
	})
	if err == nil {
		r.redirect(w, location)
	}
	if !hasCode(err, api.CodeConflict) {
		return err
	}
	current, planErr := a.plan(r)
	if planErr != nil || (!errors.Is(err, errStalePlan) && current.Hash() == hash) {
		return cmp.Or(planErr, err)
	}
	r.writePage(w, a.planPage(r, current, true))
	return nil
}

// applyIfCurrent leaves the permission check to the API, which audits a refusal.
func (a action) applyIfCurrent(r *request, hash string) (location string, err error) {
	p, err := a.plan(r)
	switch {
	case err != nil:
		return "", err
	case p.Hash() == hash && p.Applicable():
		return p.apply(r)
	case !r.Can(a.permission):
		return "", r.forbidden(a.permission)
	}
	return "", errStalePlan
}

// submissions makes a repeated form return the result of the first. API idempotency keys cannot do this,
// because starting a release does not accept one and a restart consists of several calls.
type submissions struct {
	results sync.Map // from submissionKey to func() (string, error)
}

// submissionKey is a hash, because the browser chooses the length of a form's URL and token.
type submissionKey [sha256.Size]byte

func newSubmissionKey(operator, url, token string) submissionKey {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q", operator, url, token))
}

// submissionRetention is how long a form is remembered after its action has ended.
const submissionRetention = time.Hour

func (s *submissions) once(key submissionKey, apply func() (string, error)) (string, error) {
	result, repeated := s.results.LoadOrStore(key, sync.OnceValues(apply))
	location, err := result.(func() (string, error))()
	switch {
	case repeated:
	case errors.Is(err, errStalePlan) || hasCode(err, api.CodeForbidden) || hasCode(err, api.CodeNotFound) || hasCode(err, api.CodeInvalidInput):
		s.results.Delete(key) // nothing changed, and refused forms must not fill the memory
	default:
		time.AfterFunc(submissionRetention, func() { s.results.Delete(key) })
	}
	return location, err
}
