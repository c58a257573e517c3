package dashboard

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/internal/access/signin"
)

// passwordForm is the data of a page that asks for a password.
type passwordForm struct {
	Operator string
	Token    string                 // of an invitation
	Origin   *signin.PasswordOrigin // nil without a password
	HasOIDC  bool
	Error    *api.Error
}

// MinLength returns the least number of characters in a new password.
func (passwordForm) MinLength() int { return signin.MinPasswordLength }

// writePasswordForm shows a form, with the reason if it has been refused.
func (r *request) writePasswordForm(w http.ResponseWriter, p page, f passwordForm, refusal error) {
	if refusal != nil {
		f.Error = r.explain(refusal)
		p.status = r.errorPage(f.Error).status
	}
	p.Data = f
	r.writePage(w, p)
}

func (r *request) postedLogin() signin.Login {
	return signin.Login{Operator: strings.ToLower(strings.TrimSpace(r.http.PostFormValue("name"))), Password: r.http.PostFormValue("password")}
}

func (r *request) postedNewPassword() (string, error) {
	password := r.http.PostFormValue("new")
	if password != r.http.PostFormValue("repeated") {
		return "", invalidInput("the new password and its repetition differ")
	}
	return password, nil
}

func showInvitation(r *request, w http.ResponseWriter) error { return r.writeInvitation(w, nil) }

func (r *request) writeInvitation(w http.ResponseWriter, refusal error) error {
	token := r.http.FormValue(signin.LinkParameter)
	operator, err := r.SignIn.InvitedOperator(r.ctx, token)
	if err == nil {
		r.writePasswordForm(w, page{template: "invitation", Title: "Choose a password"}, passwordForm{Operator: operator, Token: token}, refusal)
	}
	return err
}

func acceptInvitation(r *request, w http.ResponseWriter) error {
	password, err := r.postedNewPassword()
	if err == nil {
		err = r.SignIn.AcceptInvitation(w, r.http, r.http.PostFormValue(signin.LinkParameter), password)
	}
	if err != nil {
		return r.writeInvitation(w, err)
	}
	r.redirect(w, "/account?saved=1")
	return nil
}

func showAccount(r *request, w http.ResponseWriter) error { return r.writeAccount(w, nil) }

// writeAccount shows a page without a stream. Its forms replace the session, and a stream would leave the page when the old one ends.
func (r *request) writeAccount(w http.ResponseWriter, refusal error) error {
	origins, err := r.SignIn.Passwords(r.ctx)
	if err == nil {
		r.writePasswordForm(w, page{template: "account", Title: "Your account", Static: true}, passwordForm{Operator: r.User(), Origin: origins[r.User()]}, refusal)
	}
	return err
}

// refuseAccountForm shows the account page again, or only the refusal if the browser has no session.
func (r *request) refuseAccountForm(w http.ResponseWriter, refusal error) error {
	if err := r.authenticate(); err != nil {
		return refusal
	}
	return r.writeAccount(w, refusal)
}

func changePassword(r *request, w http.ResponseWriter) error {
	password, err := r.postedNewPassword()
	if err == nil {
		err = r.SignIn.ChangePassword(w, r.http, r.postedLogin(), password)
	}
	if err != nil {
		return r.refuseAccountForm(w, err)
	}
	r.redirect(w, "/account?saved=1")
	return nil
}

func downloadContextFile(r *request, w http.ResponseWriter) error {
	addresses, viaIngress, err := r.Addresses(r.ctx) // first, so that a failure does not cost the old token
	if err != nil {
		return err
	}
	if len(addresses) == 0 {
		addresses = []string{r.http.Host}
	}
	file := apiclient.ContextFile{
		Mesh: r.Mesh, URL: "https://" + addresses[0], Addresses: strings.Join(addresses[1:], " "), Ingress: viaIngress, Fingerprint: r.Fingerprint,
		Rehearsal: r.Host.IsRehearsal(),
	}
	if file.Token, err = r.SignIn.ReplaceToken(w, r.http, r.postedLogin()); err != nil {
		return r.refuseAccountForm(w, err)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Disposition", `attachment; filename="mesh-context.json"`)
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(file)
}
