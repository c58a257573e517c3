package ingress

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const adminPassword = "pässword:with colon"

func login(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

func echoLogin(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, "page ", r.Header.Get("Authorization"))
}

// adminRoutes returns an open route and a protected one, for one container.
func adminRoutes() []control.Route {
	return []control.Route{{Host: shop}, {Host: shop, Path: "/admin", PasswordID: "p"}}
}

func (n *node) sendPassword(password string) {
	n.table.Routes = []control.MeshRoute{n.table.Routes[0], {Route: adminRoutes()[1], Module: "shop", Nodes: n.table.Routes[0].Nodes}}
	n.table.Passwords = []control.Password{{ID: "p", User: "admin", Salt: "salt", Hash: control.HashPassword("salt", password)}}
	n.sendTable()
}

func (n *node) visit(path, authorization string) string {
	return send(n.dial(true), "GET "+path, shop, "Authorization: "+authorization)
}

func (n *node) status(path, authorization string) string { return n.visit(path, authorization)[:3] }

func TestProtectedRouteRequiresItsPassword(t *testing.T) {
	valid := login("admin", adminPassword)
	var log testenv.Buffer
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(echoLogin, adminRoutes()...)
		expect(t, "status before the table has the password", front.status("/admin", valid), "503")
		expect(t, "status of another spelling", front.status("//admin", ""), "503")

		front.sendPassword(adminPassword)
		for _, path := range []string{"/admin", "/admin/x", "/%61dmin", "//admin", "/./admin/x", "/ADMIN", "/admin;x", `/\admin`, "/x/..;/admin"} {
			expect(t, path+" without a login", front.status(path, ""), "401")
			expect(t, path+" with the login", front.visit(path, valid), "200 page")
		}
		for _, wrong := range []string{login("admin", ""), login("", adminPassword), login("admin", adminPassword+"x"), "Basic !", "Bearer " + adminPassword} {
			expect(t, wrong, front.status("/admin", wrong), "401")
		}
		expect(t, "an open path with its own login", front.visit("/administer", "Bearer token"), "200 page Bearer token")
		expect(t, "an open path with the login", front.visit("/", valid), "200 page")
		expect(t, "plain HTTP", send(front.dial(false), "GET /admin", shop)[:3], "308")

		refused, accepted := fetch(front.client(true), http.MethodGet, "/admin"), fetch(front.client(true), http.MethodGet, "/admin", "Authorization", valid)
		defer refused.Body.Close()
		defer accepted.Body.Close()
		expect(t, "challenge", refused.Header.Get("WWW-Authenticate"), `Basic realm="shop.test/admin", charset="UTF-8"`)
		expect(t, "Cache-Control", accepted.Header.Get("Cache-Control"), "private")

		front.sendPassword("another password")
		expect(t, "status with the old password", front.status("/admin", valid), "401")
		expect(t, "status with the new password", front.status("/admin", login("admin", "another password")), "200")
	}, func(c *Config) { c.AccessLog = &log })
	if !strings.Contains(log.String(), `"status":401`) || testenv.FindSecret(log.String(), adminPassword) != "" {
		t.Errorf("log = %s, want the refusals and no password", log.String())
	}
}
