package main

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The tests have their own exit codes, because scripts depend on these values.
const (
	exitDone        = 0
	exitFailed      = 1
	exitUsage       = 2
	exitBehind      = 3
	exitPartly      = 4
	exitBlocked     = 5
	exitTimeout     = 6
	exitUnreachable = 7
	exitInterrupted = 130
)

// stubController serves scripted responses, for cases that are rare or slow with a real controller.
func stubController(t *testing.T, responses map[string]func(call int) (status int, document any)) *operator {
	t.Helper()
	calls := map[string]int{} // no lock needed: the client sends one request at a time
	return newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		respond, ok := responses[r.URL.Path]
		if !ok && r.URL.Path == api.RolloutList.Path() { // mesh push always lists rollouts, so provide a default response
			respond, ok = func(int) (int, any) { return http.StatusOK, api.RolloutListOut{} }, true
		}
		if !ok && r.URL.Path == api.ModuleBehind.Path() { // and the modules that are not built
			respond, ok = func(int) (int, any) { return http.StatusOK, api.BehindOut{} }, true
		}
		if !ok && r.URL.Path == api.SystemAccess.Path() { // commands that change the configuration ask whether they may read the watched mesh.json
			respond, ok = func(int) (int, any) { return http.StatusNotFound, api.Error{Code: api.CodeNotFound, Message: "none"} }, true
		}
		if !ok {
			t.Errorf("unexpected request to %s", r.URL.Path)
			respond = func(int) (int, any) { return http.StatusNotFound, nil }
		}
		calls[r.URL.Path]++
		status, document := respond(calls[r.URL.Path])
		if status == 0 {
			panic(http.ErrAbortHandler) // drop the connection without a response
		}
		w.WriteHeader(status)
		if err := json.NewEncoder(w).Encode(document); err != nil {
			t.Error(err)
		}
	}))
}

func TestAPIErrorExitCodes(t *testing.T) {
	for code, want := range map[string]int{
		api.CodeInvalidInput: exitUsage, api.CodeBlocked: exitBlocked, api.CodeUnavailable: exitUnreachable,
		api.CodeNotFound: exitFailed, api.CodeConflict: exitFailed, api.CodeInternal: exitFailed,
	} {
		m := stubController(t, map[string]func(int) (int, any){
			api.AssignmentAdd.Path(): func(int) (int, any) {
				return http.StatusConflict, api.Error{Code: code, Message: "it cannot be", Remedy: "try another"}
			},
		})
		r := m.run("assign", "web", "--node", "n1").wantExit(want)
		if r.stdout != "" || r.stderr != "mesh: assign: it cannot be\nhint: try another\n" {
			t.Errorf("%s: stdout = %q, stderr = %q, want only the error and its hint", code, r.stdout, r.stderr)
		}
	}
}

// A push that upgrades the controller causes a short outage, which must not fail the command.
func TestPushSurvivesControllerRestart(t *testing.T) {
	pushed := api.NodePush{Node: "n1", Generation: 3, State: "pushed"}
	waiting, applied := pushed, pushed
	waiting.State, waiting.Message = "waiting", "sent, but not yet received by the host"
	applied.State = "applied"
	m := stubController(t, map[string]func(int) (int, any){
		api.DeliveryPlan.Path(): func(int) (int, any) {
			return http.StatusOK, api.PlanOut{Nodes: []api.NodePlan{{Node: "n1", Hash: digest("plan")}}}
		},
		api.DeliveryPush.Path(): func(int) (int, any) { return http.StatusOK, api.PushOut{Nodes: []api.NodePush{pushed}} },
		api.DeliveryWatch.Path(): func(call int) (int, any) {
			switch call {
			case 1, 2:
				return http.StatusOK, api.DeliveryWatchOut{Nodes: []api.NodePush{waiting}}
			case 3:
				return 0, nil
			case 4:
				return http.StatusServiceUnavailable, api.Error{Code: api.CodeUnavailable, Message: "starting"}
			default:
				return http.StatusOK, api.DeliveryWatchOut{Nodes: []api.NodePush{applied}, Done: true}
			}
		},
	})
	r := m.run("push", "n1", "-y").wantExit(exitDone).wantStdout("n1    3           applied")
	if want := "  n1: generation 3 pushed\n  n1: sent, but not yet received by the host\n"; r.stderr != want {
		t.Errorf("stderr:\n%s\nwant:\n%s", r.stderr, want)
	}
}

func TestPushWithHeldBackModuleExits4(t *testing.T) {
	held := []api.Blocked{{Module: "web", Message: "its secret key is not given", Remedy: "mesh secret give web key --node n1"}}
	m := stubController(t, map[string]func(int) (int, any){
		api.DeliveryPlan.Path(): func(int) (int, any) {
			return http.StatusOK, api.PlanOut{Nodes: []api.NodePlan{{Node: "n1", Hash: digest("plan"), Blocked: held}, {Node: "n2", Hash: digest("plan")}}}
		},
		api.DeliveryPush.Path(): func(int) (int, any) {
			return http.StatusOK, api.PushOut{Nodes: []api.NodePush{
				{Node: "n1", Generation: 3, State: "pushed", Blocked: held}, {Node: "n2", State: "conflict", Message: "it changed"},
			}}
		},
		api.DeliveryWatch.Path(): func(int) (int, any) {
			return http.StatusOK, api.DeliveryWatchOut{Nodes: []api.NodePush{{Node: "n1", Generation: 3, State: "applied"}}, Done: true}
		},
	})
	m.run("push", "n1", "n2", "-y").wantExit(exitPartly).
		wantStdout("! web is held back: its secret key is not given", "n1    3           applied", "n2    0           conflict  it changed").
		wantStderr("hint: mesh secret give web key --node n1")
}

func TestContextFromBeforeNewKeysGetsAHint(t *testing.T) {
	endpoint := newControllerEndpoint(t, "127.0.0.1")
	var err error
	if endpoint.authority, err = pki.NewCA("lab"); err != nil { // the context trusts a CA that has not issued the certificate
		t.Fatal(err)
	}
	endpoint.serve(http.NotFoundHandler()).run("status").wantExit(exitUnreachable).wantStderr("does not match the fingerprint", "if the mesh has new keys")
}
