package dashboard_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// signInWith signs in an operator who may read a module, and perform one further action on it.
func (m *terminalMesh) signInWith(t *testing.T, name, action, module string) (*client, api.Grant) {
	reconciletest.Do(m.Mesh, api.RolePut, api.Role{Name: name, Actions: []string{"mesh:*:read", action}})
	grant := api.Grant{Role: name, Scope: "module/" + module}
	c := signIn(m.Mesh, name, grant)
	c.t = t
	return c, grant
}

func (m *terminalMesh) wantAudit(t *testing.T, operator, want string) {
	t.Helper()
	got := queryValue[string](m.Mesh, `
SELECT coalesce(string_agg(concat_ws(' ', method, array_to_string(resources, ' '), outcome), ', ' ORDER BY number), '')
FROM mesh.audit_records WHERE caller = $1 AND method LIKE 'tunnels/%'`, operator)
	if got != want {
		t.Errorf("audit records of %s = %q, want %q", operator, got, want)
	}
}

// startMarkedShell opens a shell that stays busy, and returns a function that waits until its process has ended.
func (m *terminalMesh) startMarkedShell(t *testing.T, c *client) (_ *terminalSocket, awaitKill func()) {
	mark := rand.Text()
	isRunning := func() bool {
		files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
		return slices.ContainsFunc(files, func(file string) bool {
			line, _ := os.ReadFile(file)
			return strings.Contains(string(line), mark)
		})
	}
	s := m.openTerminal(t, c, "shell", false, `sh -c 'echo started; sleep 600; echo `+mark+`'`).await("started")
	if !isRunning() {
		t.Fatal("the shell's process is not visible")
	}
	return s, func() { reconciletest.Until(t, "the shell is killed", func() bool { return !isRunning() }) }
}

func TestTerminalWithRealHost(t *testing.T) {
	t.Parallel()
	m := newTerminalMesh(t)
	exec, console := api.TunnelExec.Action, api.TunnelConsole.Action

	t.Run("runs a shell, resizes it and is audited", func(t *testing.T) {
		c, _ := m.signInWith(t, "anna", exec, "tools")
		c.get("/modules/tools").wantText(terminalPath)
		c.get(terminalPath).wantStatus(http.StatusOK).wantText(`value="shell"`).wantNoText("guest")
		m.wantAudit(t, "anna", "")
		s := m.openTerminal(t, c, "shell", false, "").await("# ")
		const awaitSize = `until [ "$(stty size)" = "%s" ]; do sleep 0.1; done; echo $TERM $(stty size)` // the engine applies it in the background
		s.enter(fmt.Sprintf(awaitSize, "24 80")).await("xterm-256color 24 80")
		s.send(map[string]any{"size": map[string]int{"rows": 30, "columns": 100}})
		s.enter(fmt.Sprintf(awaitSize, "30 100")).await("xterm-256color 30 100")
		s.enter("yes").await(strings.Repeat("y\n", 28)).send(map[string]any{"key": map[string]any{"key": "c", "ctrlKey": true}}).await("/ # ")
		s.enter("echo last''words; exit 3").awaitEnd("exited: Exited with code 3.")
		s.await("lastwords")
		m.wantAudit(t, "anna", "tunnels/exec module/tools DONE")
		reconciletest.Until(t, "events record the start and the end", func() bool {
			return queryValue[string](m.Mesh, `SELECT string_agg(type, ' ' ORDER BY id) FROM mesh.outbox WHERE data ? 'stream' AND data->>'by' = 'anna'`) ==
				"resource.exec stream.closed"
		})
	})

	t.Run("explains failures", func(t *testing.T) {
		c, _ := m.signInWith(t, "bert", exec, "tools")
		m.openTerminal(t, c, "shell", false, "psql --password=hunter2").awaitEnd("If the image has no shell")
		m.openTerminal(t, c, "shell", false, "ls | wc").awaitEnd("failed: the command has an unclosed quote or a shell operator")
		m.openTerminal(t, c, "other", false, "").awaitEnd("failed: module tools has no")
		recorded := queryValue[string](m.Mesh, `
SELECT (SELECT string_agg(a::text || encode(request, 'escape'), '') FROM mesh.audit_records a) || (SELECT string_agg(data::text, '') FROM mesh.outbox)`)
		if strings.Contains(recorded+m.Logged.String(), "hunter2") {
			t.Error("a command's argument is in the audit log, an event or the controller's log")
		}
	})

	t.Run("refuses another origin and a missing session", func(t *testing.T) {
		c, _ := m.signInWith(t, "cleo", exec, "tools")
		for _, origin := range []string{"https://other.example", "https://shop.mesh.example", "https://mesh.example:8443", "http://mesh.example", "null", ""} {
			if _, response, err := m.dialTerminal(t, c, origin); err == nil || response == nil || response.StatusCode != http.StatusForbidden {
				t.Errorf("origin %q: error = %v, want status 403", origin, err)
			}
		}
		if _, response, err := m.dialTerminal(t, &client{}, "https://mesh.example"); err == nil || response == nil || response.StatusCode != http.StatusSeeOther {
			t.Errorf("without a session: error = %v, want a redirect", err)
		}
		m.wantAudit(t, "cleo", "")
	})

	t.Run("needs the permission for exec on the module", func(t *testing.T) {
		elsewhere, _ := m.signInWith(t, "elsewhere", exec, "other")
		deployer := signIn(m.Mesh, "deployer", api.Grant{Role: "deployer"})
		deployer.get("/modules/tools").wantStatus(http.StatusOK).wantNoText(terminalPath)
		for name, c := range map[string]*client{"elsewhere": elsewhere, "deployer": deployer} {
			c.get(terminalPath).wantStatus(http.StatusForbidden)
			m.openTerminal(t, c, "shell", false, "").awaitEnd("lacks permission " + exec)
			m.wantAudit(t, name, "tunnels/exec module/tools FORBIDDEN")
		}
	})

	t.Run("a console has its own permission", func(t *testing.T) {
		c, _ := m.signInWith(t, "dora", exec, "tools")
		m.openTerminal(t, c, "guest", true, "").awaitEnd("lacks permission " + console)
		m.wantAudit(t, "dora", "tunnels/console module/tools FORBIDDEN")

		c, grant := m.signInWith(t, "emil", console, "tools")
		c.get(terminalPath).wantText("guest (console)").wantNoText(`value="shell"`)
		m.openTerminal(t, c, "guest", false, "").awaitEnd("lacks permission " + exec)
		m.openTerminal(t, c, "shell", true, "").awaitEnd("is a container, not a VM")
		s := m.openTerminal(t, c, "guest", true, "").enter("root").await("guest login: root")
		m.wantAudit(t, "emil", "tunnels/exec module/tools FORBIDDEN, tunnels/console module/tools DONE")
		reconciletest.Do(m.Mesh, api.OperatorRevoke, api.OperatorGrantIn{Name: "emil", Grant: grant})
		s.awaitEnd("failed: access was revoked")
	})

	t.Run("ends with the role", func(t *testing.T) {
		c, grant := m.signInWith(t, "finn", exec, "tools")
		s, awaitKill := m.startMarkedShell(t, c)
		reconciletest.Do(m.Mesh, api.OperatorRevoke, api.OperatorGrantIn{Name: "finn", Grant: grant})
		s.awaitEnd("failed: access was revoked")
		awaitKill()
	})

	t.Run("ends with the session", func(t *testing.T) {
		c, _ := m.signInWith(t, "gina", exec, "tools")
		s, awaitKill := m.startMarkedShell(t, c)
		reconciletest.Do(m.Mesh, api.SessionRevoke, api.SessionRevokeIn{Operator: "gina"})
		s.awaitEnd("failed: access was revoked: your session has ended")
		awaitKill()
	})

	t.Run("ends with the socket", func(t *testing.T) {
		c, _ := m.signInWith(t, "hugo", exec, "tools")
		s, awaitKill := m.startMarkedShell(t, c)
		s.conn.CloseNow()
		awaitKill()
	})

	t.Run("ends with the host, and waits for it to return", func(t *testing.T) {
		c, _ := m.signInWith(t, "hana", exec, "tools")
		s := m.openTerminal(t, c, "shell", false, "").await("/ # ")
		m.runHost("stop")
		s.awaitEnd("failed: the node disconnected")
		s = m.openTerminal(t, c, "shell", false, "")
		m.runHost("run", "--detach")
		s.await("/ # ")
	})

	t.Run("ends when the controller stops", func(t *testing.T) {
		c, _ := m.signInWith(t, "ines", exec, "tools")
		s, awaitKill := m.startMarkedShell(t, c)
		m.Host.Leave()
		s.awaitEnd("failed: the controller is shutting down")
		awaitKill()
	})
}
