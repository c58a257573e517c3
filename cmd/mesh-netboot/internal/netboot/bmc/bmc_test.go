package bmc

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/internal/test/isolated"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { isolated.Main(m) }

var login = netboot.Login{User: "admin", Password: "secret"}

const systemUUID = "67452301-ab89-efcd-0123-456789abcdef"

// testPower runs every action against a BMC whose machine is off. changes returns the BMC's log.
func testPower(t *testing.T, in netboot.PowerIn, changes func() string, want string) {
	in.Action = "on"
	if _, err := Do(t.Context(), in, netboot.Login{User: "admin", Password: "wrong"}, ""); !errors.Is(err, ErrLogin) || changes() != "" {
		t.Errorf("with a wrong password: error = %v, changes = %q; want ErrLogin and none", err, changes())
	}
	if _, err := Do(t.Context(), in, login, strings.ToUpper(systemUUID)); err == nil || !strings.Contains(err.Error(), "own BMC") || changes() != "" {
		t.Errorf("with the site's UUID: error = %v, changes = %q; want a refusal and none", err, changes())
	}
	in.Nodes = map[string]string{systemUUID: "n2"}
	if _, err := Do(t.Context(), in, login, ""); err == nil || !strings.Contains(err.Error(), "BMC of node n2") || changes() != "" {
		t.Errorf("with a node's UUID: error = %v, changes = %q; want a refusal and none", err, changes())
	}
	in.Nodes = map[string]string{"00000000-0000-4000-8000-000000000002": "n2"}
	for _, c := range [][2]string{{"status", "off"}, {"on", "on"}, {"on", "on"}, {"status", "on"}, {"cycle", "on"}, {"off", "off"}, {"netboot", "on"}} {
		in.Action = c[0]
		if got, err := Do(t.Context(), in, login, ""); err != nil || got.Power != c[1] {
			t.Fatalf("%s = %+v, %v; want %s", c[0], got, err, c[1])
		}
	}
	if got := changes(); got != want {
		t.Errorf("changes = %q, want %q", got, want)
	}
}

func startRedfish(t *testing.T) (in netboot.PowerIn, changes func() string) {
	const system = "/redfish/v1/Systems/1"
	var mu sync.Mutex
	var history string
	power := "Off"
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var body struct {
			ResetType string
			Boot      struct{ BootSourceOverrideTarget, BootSourceOverrideEnabled string }
		}
		json.NewDecoder(r.Body).Decode(&body)
		switch user, password, _ := r.BasicAuth(); {
		case r.URL.Path == "/redfish/v1/":
			io.WriteString(w, `{"Systems": {"@odata.id": "/redfish/v1/Systems"}}`)
		case (netboot.Login{User: user, Password: password}) != login:
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/redfish/v1/Systems":
			fmt.Fprintf(w, `{"Members@odata.count": 1, "Members": [{"@odata.id": %q}]}`, system)
		case r.URL.Path == system && r.Method == http.MethodGet:
			fmt.Fprintf(w, `{"@odata.id": %q, "UUID": %q, "PowerState": %q, "Actions": {"#ComputerSystem.Reset": {"target": "%[1]s/Reset"}}}`,
				system, strings.ToUpper(systemUUID), power)
		case r.URL.Path == system && r.Method == http.MethodPatch:
			history += body.Boot.BootSourceOverrideTarget + body.Boot.BootSourceOverrideEnabled + " "
		case r.URL.Path == system+"/Reset" && r.Method == http.MethodPost:
			history, power = history+body.ResetType+" ", strings.TrimPrefix(body.ResetType, "Force")
		default:
			http.NotFound(w, r)
		}
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	return netboot.PowerIn{BMC: "redfish://" + server.Listener.Addr().String(), Fingerprint: pki.Fingerprint(server.Certificate())}, func() string {
		mu.Lock()
		defer mu.Unlock()
		return history
	}
}

func TestRedfishPower(t *testing.T) {
	in, changes := startRedfish(t)
	testPower(t, in, changes, "On ForceOff On ForceOff PxeOnce On ")
}

func TestRedfishRefusesAnUntrustedCertificate(t *testing.T) {
	in, changes := startRedfish(t)
	in.Action = "on"
	for fingerprint, want := range map[string]string{"": "--bmc-fingerprint " + in.Fingerprint, "sha256:00": "is pinned"} {
		in.Fingerprint = fingerprint
		if _, err := Do(t.Context(), in, login, ""); err == nil || !strings.Contains(err.Error(), want) || changes() != "" {
			t.Errorf("fingerprint %q: error = %v, changes = %q; want %q and none", fingerprint, err, changes(), want)
		}
	}
}

func TestIPMIPower(t *testing.T) {
	testenv.RequireInstalled(t, "ipmi_sim")
	dir := t.TempDir()
	for name, text := range map[string]string{
		"power": "0", "changes": "",
		"chassis": `#!/bin/sh
cd "$(dirname "$0")"
case "$1 $2" in
"get power") echo "power:$(cat power)" ;;
"set power") echo "$3" >power; printf '%s ' "power=$3" >>changes ;;
"set boot") printf '%s ' "boot=$3" >>changes ;;
esac
`,
		"commands": "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr\nsel_enable 0x20 1000 0x0a\nmc_enable 0x20\n",
		"lan.conf": `name "test"
set_working_mc 0x20
startlan 1
addr 127.0.0.1 623
priv_limit admin
allowed_auths_operator md5
allowed_auths_admin md5
guid 0123456789abcdef0123456789abcdef
endlan
chassis_control "` + dir + `/chassis"
user 2 true "admin" "secret" admin 10 md5
`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	simulator := exec.CommandContext(t.Context(), "ipmi_sim", "-n", "-c", dir+"/lan.conf", "-f", dir+"/commands", "-s", dir)
	simulator.Stdout, simulator.Stderr = t.Output(), t.Output()
	if err := simulator.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { simulator.Wait() })
	var readErr error
	testenv.Eventually(t, time.Minute, "ipmi_sim opens port 623", func() bool {
		var sockets []byte
		sockets, readErr = os.ReadFile("/proc/net/udp")
		return strings.Contains(string(sockets), ":026F ")
	}, func() string { return fmt.Sprint(readErr) })
	testPower(t, netboot.PowerIn{BMC: "ipmi://127.0.0.1"}, func() string {
		text, _ := os.ReadFile(dir + "/changes")
		return string(text)
	}, "power=1 power=0 power=1 power=0 boot=pxe power=1 ")
}
