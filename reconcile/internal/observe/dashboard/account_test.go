package dashboard_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

const guestPassword = "plum orbit canary"

func (c *client) choosePassword(link, password, repeated string) response {
	action, form := c.get(strings.TrimPrefix(link, "https://mesh.example")).form()
	return c.fill(action, "token", form.Get("token"), "new", password, "repeated", repeated)
}

// enter stores the cookies of a sign-in, and returns the page that it leads to.
func (c *client) enter(signedIn response) response {
	c.t.Helper()
	c.cookies = signedIn.wantStatus(http.StatusSeeOther).Result().Cookies()
	return c.get(signedIn.location()).wantStatus(http.StatusOK)
}

func (c *client) acceptInvitation(link string) response {
	c.t.Helper()
	return c.enter(c.choosePassword(link, guestPassword, guestPassword))
}

func TestInvitedPersonReturnsWithAPasswordAndGetsAContextFile(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	root, guest := signIn(m, "root", admin), &client{t: t, handler: m.Handler()}
	link := issuedText(root.submit(root.fill("/people/invite", "name", "guest", "role", "viewer")).wantText("mesh route expose dashboard"))
	guest.choosePassword(link, guestPassword, "a typing error").wantStatus(http.StatusBadRequest).wantText("differ").wantNoText(guestPassword)
	guest.acceptInvitation(link).wantText("Your password is saved", "Download the context file")

	root.get("/people").wantText("has a password, by a link from root")
	guest.fill("/signout")
	for _, path := range []string{"/signin", "/signin/password", "/signin/context"} {
		guest.fill(path, "name", "guest", "password", "wrong", "new", guestPassword, "repeated", guestPassword).
			wantStatus(http.StatusUnauthorized).wantText("the name or password is wrong").wantNoText(guestPassword)
	}
	guest.enter(guest.fill("/signin?next=/nodes", "name", " Guest", "password", guestPassword)).wantText("<h1>Nodes")
	guest.fill("/signin/context", "name", "guest").wantStatus(http.StatusUnauthorized).wantText("Your account") // a session is not enough

	var file apiclient.ContextFile
	download := guest.fill("/signin/context", "name", "guest", "password", guestPassword).wantStatus(http.StatusOK)
	if err := json.Unmarshal(download.Body.Bytes(), &file); err != nil {
		t.Fatal(err)
	}
	if want := pki.ChainFingerprint(m.Config.Certificate); file.Fingerprint != want || file.Ingress {
		t.Errorf("context file = %+v, want the fingerprint %s and no ingress", file, want)
	}
	guest.acceptInvitation(issuedText(root.submit(root.get("/people/link?name=guest"))))
	if !queryValue[bool](m, `SELECT token_sha256 = sha256($1) FROM mesh.operators WHERE name = 'guest'`, []byte(file.Token)) {
		t.Error("the context file's token is invalid after a new password link")
	}
}
