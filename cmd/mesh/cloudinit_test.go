package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// publishHost records a build of the module host. programs has the content of mesh-host for amd64, and optionally for arm64.
func (j *joinableMesh) publishHost(version string, programs ...archive.Entry) schema.Result {
	j.t.Helper()
	built := schema.Built{Kind: schema.KindBundle, MediaType: schema.MediaTypeTar, Variants: map[string]schema.Variant{}}
	for i, program := range programs {
		var packed bytes.Buffer
		err := archive.Pack(&packed, []archive.Entry{program})
		variant := schema.Variant{Digest: schema.Digest(packed.Bytes()), Size: int64(packed.Len())}
		err = errors.Join(err, j.store.Client(j.t).PushBlob(j.t.Context(), "modules/host", variant.Digest, variant.Size, func() (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(packed.Bytes())), nil
		}))
		if err != nil {
			j.t.Fatal(err)
		}
		platform := []string{"linux/amd64", "linux/arm64"}[i]
		built.Platforms, built.Variants[platform] = append(built.Platforms, platform), variant
	}
	built.Digest, built.Size = built.Variants["linux/amd64"].Digest, built.Variants["linux/amd64"].Size
	result := builtResult("host", version, func(m *schema.Manifest) { m.Artifacts = map[string]schema.Built{"program": built} })
	j.Hold(result)
	return result
}

// cloudMachine runs the commands of a cloud-init file with a private /var/lib, /usr/local/bin and /run. Its apt-get and
// systemctl only record their arguments. The processes that it starts end with its script.
type cloudMachine struct {
	j       *joinableMesh
	root    string
	network []string // command prefix that enters the machine's network namespace
	command []string
}

func (j *joinableMesh) newCloudMachine(network []string, userData string) cloudMachine {
	j.t.Helper()
	var config struct {
		Files    []struct{ Path, Permissions, Content string } `yaml:"write_files"`
		Commands [][]string                                    `yaml:"runcmd"`
	}
	if err := yaml.Unmarshal([]byte(userData), &config); err != nil || len(config.Commands) != 1 {
		j.t.Fatalf("user data has commands %q and error %v, want one command", config.Commands, err)
	}
	m := cloudMachine{j: j, root: j.t.TempDir(), network: network, command: config.Commands[0]}
	for _, f := range config.Files {
		if f.Permissions != "0600" {
			j.t.Errorf("%s has permissions %s, want 0600", f.Path, f.Permissions)
		}
		m.write(f.Path, f.Content)
	}
	m.write("/run/docker.sock", "")
	for _, name := range []string{"apt-get", "systemctl", "sleep"} {
		m.write("/usr/local/bin/"+name, "#!/bin/sh\necho "+name+` "$@" >>/var/lib/calls`+"\n")
	}
	m.write("/usr/local/bin/uname", "#!/bin/sh\necho x86_64\n")
	return m
}

func (m cloudMachine) write(name, content string) {
	m.j.t.Helper()
	path := filepath.Join(m.root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o700)); err != nil {
		m.j.t.Fatal(err)
	}
}

// read returns "" if the file does not exist.
func (m cloudMachine) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(m.root, name))
	return string(text)
}

func (m cloudMachine) boot() result {
	m.j.t.Helper()
	const script = `mount --bind "$1" "$0/run/docker.sock"; shift; for dir in /run /usr/local/bin /var/lib; do mount --rbind "$0$dir" $dir; done; exec "$@"`
	socket := strings.TrimPrefix(testenv.Engine(m.j.t), "unix://")
	words := slices.Concat(m.network, []string{"unshare", "--mount", "--pid", "--fork", "--mount-proc", "sh", "-ec", script, m.root, socket}, m.command)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	return (&hostMachine{j: m.j}).runCommand("cloud-init's command", cmd)
}

func (j *joinableMesh) inviteByCloudInit(args ...string) string {
	j.t.Helper()
	return j.run(append([]string{"node", "invite", "--cloud-init"}, args...)...).wantExit(exitDone).wantStderr("as user data").stdout
}

func TestLongCloudInitJoinsMachine(t *testing.T) {
	testenv.RequirePrivileges(t)
	address, _, network := remoteNetwork(t)
	j := newJoinableMesh(t, address)
	program, err := archive.OnDisk("mesh-host", j.program)
	if err != nil {
		t.Fatal(err)
	}
	first := j.publishHost("first", program)
	userData := j.inviteByCloudInit("rented", "--valid", "1h", "--label", "rack=b")
	checkCloudInitSchema(t, userData)

	// The file has a checksum, so a newer build must neither replace the invited one nor let cleanup delete it.
	j.publishHost("second", archive.Text("mesh-host", "#!/bin/sh\nexit 1\n"))
	references, err := j.Host.Context().References(t.Context(), j.Pool)
	if !slices.ContainsFunc(references, func(r extension.Reference) bool { return r.Repository == "modules/host" && r.Digest == first.Digest }) {
		t.Errorf("references = %v, %v, want the invited build", references, err)
	}

	machine := j.newCloudMachine(network, userData)
	machine.boot().wantExit(0).wantStdout("the controller is receiving this node's reports")
	if node := j.Node("rented"); node.Labels["rack"] != "b" || node.LastReport.IsZero() {
		t.Errorf("node = %+v, want rack=b and a report", node)
	}
	if left, _ := os.ReadDir(machine.root + "/var/lib/mesh-join"); len(left) > 0 {
		t.Errorf("files left after the join = %v, want none", left)
	}
	if calls := machine.read("/var/lib/calls"); calls != "" {
		t.Errorf("calls on a machine with an engine and restic = %q, want none", calls)
	}
	j.newCloudMachine(network, userData).boot().wantExit(1).wantStderr("was already used", "mesh node invite rented --rejoin --cloud-init")
}

// checkCloudInitSchema validates user data with the copy of cloud-init that scripts/deps unpacks.
func checkCloudInitSchema(t *testing.T, userData string) {
	t.Helper()
	const unpacked = "/var/cache/mesh-lab/cloud-init/usr"
	file := filepath.Join(t.TempDir(), "user-data")
	if err := os.WriteFile(file, []byte(userData), 0o600); err != nil || len(userData) > 16_000 {
		t.Fatalf("write %d bytes of user data, want at most 16000: %v", len(userData), err)
	}
	// Without a network, no version of cloud-init can look for a metadata service.
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "/usr/bin/python3", unpacked+"/bin/cloud-init", "schema", "--config-file", file)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+unpacked+"/lib/python3/dist-packages")
	if output, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(output, []byte("Valid ")) {
		t.Errorf("cloud-init schema (from scripts/deps): %v\n%s", err, output)
	}
}

func TestCloudInitInstallsOnlyTheInvitedHost(t *testing.T) {
	testenv.RequirePrivileges(t)
	address, _, network := remoteNetwork(t)
	j := newJoinableMesh(t, address)
	j.run("node", "invite", "n4", "--cloud-init").wantExit(exitBlocked).wantStderr("has no build", "mesh build host")
	// This host fails once, as when the controller restarts.
	forAMD := archive.Text("mesh-host", "#!/bin/sh\n[ -e /var/lib/tried ] && echo amd64 host || { : >/var/lib/tried; exit 1; }\n")
	j.publishHost("one", forAMD)
	j.run("node", "invite", "n4", "--cloud-init", "--arch", "arm64").wantExit(exitBlocked).wantStderr("not for linux/arm64", "mesh build host")
	build := j.publishHost("both", forAMD, archive.Text("mesh-host", "#!/bin/sh\necho arm64 host\n"))

	invited := func(args ...string) cloudMachine {
		return j.newCloudMachine(network, j.inviteByCloudInit(append(args, "n4", "--valid", "20s")...))
	}
	wantRefused := func(m cloudMachine, words ...string) {
		t.Helper()
		m.boot().wantExit(1).wantStderr(words...)
		if m.read("/usr/local/bin/mesh-host") != "" {
			t.Errorf("mesh-host was installed despite: %s", words)
		}
	}
	invited().boot().wantExit(0).wantStdout("amd64 host").wantStderr("retrying in 2 seconds")

	m := invited("--arch", "arm64")
	wantRefused(m, "invite it again with --arch amd64")
	m.write("/usr/local/bin/uname", "#!/bin/sh\necho aarch64\n")
	m.boot().wantExit(0).wantStdout("arm64 host")

	m = invited()
	other, err := pki.NewCA("other")
	if err != nil {
		t.Fatal(err)
	}
	m.write("/var/lib/mesh-join/ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Cert.Raw})))
	wantRefused(m, "certificate", "cannot download mesh-host")

	m = invited()
	m.write("/var/lib/mesh-join/settings", m.read("/var/lib/mesh-join/settings")+"sha256="+strings.Repeat("0", 64))
	wantRefused(m, "does not have the SHA-256")

	m = invited()
	j.inviteShellCommand("n4")
	wantRefused(m, "a newer one replaced it")

	m = invited()
	if _, err := j.Pool.Exec(t.Context(), `UPDATE mesh.invitations SET expires_at = mesh.mesh_now()`); err != nil {
		t.Fatal(err)
	}
	wantRefused(m, "expired at", "mesh node invite n4 --cloud-init")

	m = invited()
	j.store.Lose(t, build.Manifest.Artifacts["program"].Digest)
	wantRefused(m, "no longer has this build", "mesh build host")
}

func TestInvitationValidity(t *testing.T) {
	j := newJoinableMesh(t, "127.0.0.1")
	for flag, want := range map[string]time.Duration{"--rejoin=false": 15 * time.Minute, "--valid=24h": 24 * time.Hour} {
		var out api.NodeInviteOut
		before := time.Now().Truncate(time.Second)
		if err := json.Unmarshal([]byte(j.run("node", "invite", "n4", flag, "-o", "json").wantExit(exitDone).stdout), &out); err != nil {
			t.Fatal(err)
		}
		if out.Expires.Before(before.Add(want)) || out.Expires.After(time.Now().Add(want)) {
			t.Errorf("%s: the invitation expires at %s, want %s after %s", flag, out.Expires, want, before)
		}
	}
	for _, valid := range []string{"0s", "-1h", "25h"} {
		j.run("node", "invite", "n4", "--valid", valid).wantExit(exitUsage).wantStderr("between 1s and 24h")
	}
	for _, in := range []api.NodeInviteIn{{ValidSeconds: 86401}, {ValidSeconds: -1}, {Arch: "arm64"}, {CloudInit: true, Arch: "x86"}} {
		in.Node = "n4"
		var refusal *api.Error
		if _, err := api.NodeInvite.Do(t.Context(), j.Mesh, in); !errors.As(err, &refusal) || refusal.Code != api.CodeInvalidInput {
			t.Errorf("invite %+v: error = %v, want %s", in, err, api.CodeInvalidInput)
		}
	}
}

func TestStalledDownloadsBlockNobodyAndRestoreWithdrawsInvitation(t *testing.T) {
	j := newJoinableMesh(t, "127.0.0.1")
	j.publishHost("large", archive.Text("mesh-host", strings.Repeat("x", 16<<20))) // more than the sockets buffer
	request := j.newCloudMachine(nil, j.inviteByCloudInit("n4")).read("/var/lib/mesh-join/request.json")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	startDownload := func(want int) {
		t.Helper()
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+j.Config.Address+api.HostDownload.Path(), strings.NewReader(request))
		r.Header.Set("Content-Type", "application/json")
		if response, err := client.Do(r); err != nil || response.StatusCode != want {
			t.Fatalf("download = %+v, %v, want status %d", response, err, want)
		}
	}
	for range 4 {
		startDownload(http.StatusOK)
	}
	j.Transact(func(tx pgx.Tx) error { return j.Host.RecordRestore(ctx, tx, extension.Restore{Epoch: 2}) })
	startDownload(http.StatusForbidden)
}
