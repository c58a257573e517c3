package dashboard

import (
	"net/http"
	"net/url"

	"github.com/mesh-control/mesh/reconcile/internal/access/signin"
)

// sendToSignIn responds to a request that has no valid session.
func (r *request) sendToSignIn(w http.ResponseWriter) {
	if r.wantsStream() {
		_ = (&eventWriter{w: w}).send("signed-out", "")
		return
	}
	location := "/signin"
	if next := r.http.URL.RequestURI(); next != "/" {
		location += "?" + url.Values{"next": {next}}.Encode()
	}
	r.redirect(w, location)
}

func (r *request) redirect(w http.ResponseWriter, location string) {
	http.Redirect(w, r.http, location, http.StatusSeeOther)
}

func showSignIn(r *request, w http.ResponseWriter) error { return r.writeSignIn(w, nil) }

func (r *request) writeSignIn(w http.ResponseWriter, refusal error) error {
	settings, err := r.SignIn.Settings(r.ctx)
	if err == nil {
		f := passwordForm{Operator: r.postedLogin().Operator, HasOIDC: settings.OIDC != nil}
		r.writePasswordForm(w, page{template: "signin", Title: "Sign in"}, f, refusal)
	}
	return err
}

func signInWithPassword(r *request, w http.ResponseWriter) error {
	next, err := r.SignIn.SignInWithPassword(w, r.http, r.postedLogin(), r.Query("next"))
	if err != nil {
		return r.writeSignIn(w, err)
	}
	r.redirect(w, next)
	return nil
}

// showLink asks for a confirmation, because chat programs and mail scanners fetch the links that they see.
func showLink(r *request, w http.ResponseWriter) error {
	token := r.Query(signin.LinkParameter)
	operator, err := r.SignIn.LinkOperator(r.ctx, token)
	if err == nil {
		r.writePage(w, page{template: "link", Title: "Sign in", Data: struct{ Operator, Token string }{operator, token}})
	}
	return err
}

func redeemLink(r *request, w http.ResponseWriter) error {
	err := r.SignIn.RedeemLink(w, r.http, r.http.PostFormValue(signin.LinkParameter))
	if err == nil {
		r.redirect(w, "/")
	}
	return err
}

func startOIDC(r *request, w http.ResponseWriter) error {
	provider, err := r.SignIn.StartOIDC(w, r.http, r.Query("next"))
	if err == nil {
		r.redirect(w, provider)
	}
	return err
}

func finishOIDC(r *request, w http.ResponseWriter) error {
	next, err := r.SignIn.FinishOIDC(w, r.http)
	if err == nil {
		r.redirect(w, next)
	}
	return err
}

func signOut(r *request, w http.ResponseWriter) error {
	err := r.SignIn.SignOut(w, r.http)
	if err == nil {
		r.redirect(w, "/signin")
	}
	return err
}
