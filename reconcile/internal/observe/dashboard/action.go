package dashboard

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// action is a change. GET shows its form, or its plan if it has no form. POST to the same URL turns the form into a plan,
// or applies a plan that is still current.
type action struct {
	path   string
	method apiMethod // decides who may use the action
	form   func(*request) (*form, error)
	plan   func(*request) (*plan, error) // reads the form with [request.value]
}

// apiMethod identifies the API method that an action calls.
type apiMethod struct {
	path, permission string
	everywhere       bool // a role that is limited to the module does not suffice
}

func calls[In, Out any](method api.Call[In, Out]) apiMethod {
	return apiMethod{path: strings.TrimPrefix(method.Path(), apiPrefix), permission: method.Action}
}

func (m apiMethod) onWholeMesh() apiMethod {
	m.everywhere = true
	return m
}

func (m apiMethod) allows(r *request) bool {
	return r.Can(m.permission) && (!m.everywhere || r.CanEverywhere(m.permission))
}

func (a action) show(r *request, w http.ResponseWriter) error {
	if !a.method.allows(r) {
		return r.forbidden(a.method.permission)
	}
	if a.form != nil {
		return a.showForm(r, w, nil)
	}
	p, err := a.plan(r)
	if err == nil {
		r.writePage(w, a.planPage(r, p, nil))
	}
	return err
}

// showForm shows the form, with the operator's input if there is any. refusal says what was wrong with it.
func (a action) showForm(r *request, w http.ResponseWriter, refusal error) error {
	f, err := a.form(r)
	if err != nil {
		return cmp.Or(refusal, err)
	}
	shown := f.page(r, refusal)
	shown.Stream = sessionURL(a.method.permission, r.module())
	r.writePage(w, shown)
	return nil
}

var (
	errStalePlan  = &api.Error{Code: api.CodeConflict, Message: "the plan changed after it was shown"}
	errWrongName  = &api.Error{Code: api.CodeInvalidInput, Message: "the name does not match"}
	errUnanswered = errors.New("a question of the plan has no valid answer")
)

// planPage shows a plan. refusal is nil, errStalePlan, errWrongName or errUnanswered.
func (a action) planPage(r *request, p *plan, refusal error) page {
	shown := page{template: "plan", Title: p.Title, Stream: sessionURL(a.method.permission, r.module()), Data: struct {
		*plan
		Stale, WrongName  bool
		URL, Token, Input string
	}{p, errors.Is(refusal, errStalePlan), errors.Is(refusal, errWrongName), r.http.URL.RequestURI(), rand.Text(), r.sealInput()}}
	if refusal != nil {
		shown.status = r.errorPage(refusal).status
	}
	if refusal != nil && !errors.Is(refusal, errStalePlan) { // a changed plan needs new consent
		(&form{Fields: p.Questions}).fill(r.http.PostForm, refusal, r.explain(refusal))
	}
	return shown
}

func isIncomplete(err error) bool {
	return errors.Is(err, errWrongName) || errors.Is(err, errUnanswered)
}

func (a action) submit(r *request, w http.ResponseWriter) error {
	if !a.method.allows(r) {
		return r.Host.Refuse(r.ctx, r.caller, a.method.path, r.resources()...)
	}
	var err error
	switch posted := r.http.PostForm; {
	case a.form == nil:
		return a.confirm(r, w)
	case !posted.Has("input"):
		err = a.review(r, w)
	case r.openInput(posted.Get("input")) != nil:
		err = invalidInput("the form belongs to an earlier session; fill it in again")
	case posted.Has("edit"):
		return a.showForm(r, w, nil)
	default:
		err = a.confirm(r, w)
	}
	if isRefusedInput(err) {
		return a.showForm(r, w, err)
	}
	return err
}

// review turns a submitted form into a plan.
func (a action) review(r *request, w http.ResponseWriter) error {
	f, err := a.form(r)
	if err != nil {
		return err
	}
	if r.input, err = f.read(r.http.PostForm); err != nil {
		return err
	}
	p, err := a.plan(r)
	if err != nil {
		return err
	}
	if p.check != nil && p.Applicable() {
		if err := p.check(r); err != nil {
			return inField(p.blamed, err)
		}
	}
	r.writePage(w, a.planPage(r, p, nil))
	return nil
}

func (a action) confirm(r *request, w http.ResponseWriter) error {
	token, hash := r.http.PostFormValue("token"), r.http.PostFormValue("plan")
	if token == "" || hash == "" {
		return invalidInput("the form has no plan; open the action's page and confirm it there")
	}
	result, err := r.submissions.once(newSubmissionKey(r.User(), r.http.URL.RequestURI(), token), func() (outcome, error) {
		// A second click cancels the browser's first request, which must still finish. Each call has its own timeout.
		detached := *r
		detached.ctx = context.WithoutCancel(r.ctx)
		return a.applyIfCurrent(&detached, hash)
	})
	switch {
	case err == nil && result.issued != nil:
		r.writePage(w, page{template: "issued", Title: result.issued.Title, Data: result.issued, Stream: sessionURL(a.method.permission, r.module())})
		return nil
	case err == nil:
		r.redirect(w, result.location)
		return nil
	case !api.HasCode(err, api.CodeConflict) && !isIncomplete(err):
		return err
	}
	current, planErr := a.plan(r)
	switch {
	case planErr != nil:
		return planErr
	case current.Hash() != hash:
		err = errStalePlan
	case !errors.Is(err, errStalePlan) && !isIncomplete(err):
		return err
	}
	r.writePage(w, a.planPage(r, current, err))
	return nil
}

func (a action) applyIfCurrent(r *request, hash string) (result outcome, err error) {
	p, err := a.plan(r)
	if err != nil {
		return result, err
	}
	p.answers, err = (&form{Fields: p.Questions}).read(r.http.PostForm)
	switch {
	case p.Hash() != hash || !p.Applicable():
		err = errStalePlan
	case err != nil:
		err = errors.Join(errUnanswered, err)
	case strings.TrimSpace(r.http.PostFormValue("typed")) != p.TypedName:
		err = errWrongName
	case p.issue != nil:
		result.issued, err = p.issue(r)
		err = inField(p.blamed, err)
	default:
		result.location, err = p.apply(r)
		err = inField(p.blamed, err)
	}
	return result, err
}

// resources returns the module or node in the path.
func (r *request) resources() (named []extension.Resource) {
	for _, kind := range []string{"module", "node"} {
		if id := r.http.PathValue(kind); id != "" {
			named = append(named, extension.Resource{Type: kind, ID: id})
		}
	}
	return named
}
