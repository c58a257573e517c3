package dashboard_test

import (
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestRemovalOfAPersonShowsWhatTheyLeave(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	root := signIn(m, "root", admin)
	leaver := signIn(m, "leaver", admin)
	earlier := root.get("/people/remove?name=leaver").wantNoText("spare")
	leaver.submit(leaver.fill("/people/invite", "name", "spare", "role", "admin"))
	root.get("/people/remove?name=leaver").wantText("What they leave behind", "mesh operator rm spare")
	root.confirm(earlier)
	leaver.get("/").wantStatus(http.StatusSeeOther)
}
