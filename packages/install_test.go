package packages_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestInstallScript replaces the programs that describe or change the machine. Package e2e/release runs the script with real ones.
func TestInstallScript(t *testing.T) {
	const cli, installer = "mesh_1.0+2.gab_amd64.deb", "mesh-genesis_1.0+2.gab_amd64.deb"
	const complete, databases = "mesh-genesis-complete_1.0+2.gab_amd64.deb", "mesh-genesis-databases_1.0+2.gab_amd64.deb"
	for name, c := range map[string]struct {
		args      []string
		machine   string
		installer bool // mesh-genesis and mesh-genesis-complete are installed
		change    func(release map[string]string)
		installed string // the content of the files that apt receives
		failure   string
	}{
		"first machine": {installed: cli + installer},
		"host on arm64": {args: []string{"--host"}, machine: "aarch64", installed: "mesh-host_1.0+2.gab_arm64.deb"},
		"CLI":           {args: []string{"--cli"}, installed: cli},
		"no engine":     {args: []string{"--host", "--no-engine"}, installed: "mesh-host_1.0+2.gab_amd64.deb"},
		"damaged file":  {change: func(r map[string]string) { r[installer] = r[installer][1:] }, failure: installer + " is damaged"},
		"missing file":  {change: func(r map[string]string) { delete(r, installer) }, failure: "cannot download " + installer},
		"no release":    {change: func(r map[string]string) { clear(r) }, failure: "cannot download SHA256SUMS"},
		"a login page":  {change: func(r map[string]string) { r["SHA256SUMS"] = "<html>" }, failure: "lists no file mesh_VERSION_amd64.deb"},
		"two versions": {
			change:  func(r map[string]string) { r["SHA256SUMS"] += strings.ReplaceAll(r["SHA256SUMS"], "1.0", "2.0") },
			failure: "several versions",
		},
		"name with a path": {
			change:  func(r map[string]string) { r["SHA256SUMS"] = strings.ReplaceAll(r["SHA256SUMS"], "1.0", "/../1") },
			failure: "lists no file",
		},
		"air-gapped machine":       {args: []string{"--complete"}, installed: cli + installer + complete},
		"upgrade stays complete":   {installer: true, installed: cli + installer + complete},
		"without Go":               {args: []string{"--without-go"}, installed: cli + installer + databases},
		"an installed Go stays":    {args: []string{"--without-go"}, installer: true, installed: cli + installer + complete},
		"other platform":           {machine: "riscv64", failure: "no release for riscv64"},
		"CLI beside the installer": {args: []string{"--cli"}, installer: true, failure: "omit --cli"},
		"unknown option":           {args: []string{"--node"}, failure: "--node is neither an option nor a URL"},
	} {
		t.Run(name, func(t *testing.T) {
			release := map[string]string{}
			for _, file := range []string{
				cli, installer, complete, databases, "mesh-host_1.0+2.gab_amd64.deb", "mesh-host_1.0+2.gab_arm64.deb", "mesh_1.0+2.gab_arm64.deb",
			} {
				release[file] = file
				release["SHA256SUMS"] += fmt.Sprintf("%x  %s\n", sha256.Sum256([]byte(file)), file)
			}
			if c.change != nil {
				c.change(release)
			}
			installed, out, err := runInstallScript(t, c.machine, c.installer, append(c.args, serveRelease(t, release)+"/v1/")...)
			if installed != c.installed || (err != nil) != (c.failure != "") || !strings.Contains(out, c.failure) {
				t.Errorf("installed %q with error %v; want %q and the failure %q\n%s", installed, err, c.installed, c.failure, out)
			}
		})
	}
}

func TestInstallScriptUsesThePackagesOfALocalDirectory(t *testing.T) {
	const programs, complete, databases = "mesh_1_amd64.deb mesh-genesis_1_amd64.deb ", "mesh-genesis-complete_1_amd64.deb ", "mesh-genesis-databases_1_amd64.deb "
	for name, c := range map[string]struct{ present, installed string }{
		"whole release": {programs + complete + databases, programs + complete},
		"without Go":    {programs + databases, programs + databases},
	} {
		t.Run(name, func(t *testing.T) {
			release := map[string]string{}
			for file := range strings.FieldsSeq(programs + complete + databases) {
				release["SHA256SUMS"] += fmt.Sprintf("%x  %s\n", sha256.Sum256([]byte(file+" ")), file)
			}
			for file := range strings.FieldsSeq(c.present) {
				release[file] = file + " "
			}
			dir := t.TempDir()
			for file, content := range release {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if installed, out, err := runInstallScript(t, "", false, "file://"+dir); err != nil || installed != c.installed {
				t.Errorf("installed %q with error %v, want %q\n%s", installed, err, c.installed, out)
			}
		})
	}
}

// serveRelease serves files under /v1/. Like S3, it reads + as a space.
func serveRelease(t *testing.T, files map[string]string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		content, ok := files[strings.TrimPrefix(r.URL.Path, "/v1/")]
		if !ok || strings.Contains(r.RequestURI, "+") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, content)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// runInstallScript pipes the script into sh, as the manual does.
func runInstallScript(t *testing.T, machine string, hasInstaller bool, args ...string) (installed, output string, _ error) {
	t.Helper()
	bin, temp := t.TempDir(), t.TempDir()
	for name, body := range map[string]string{
		"id": "echo 0", "dockerd": "", "dpkg": "", "uname": `case $1 in -s) echo Linux ;; *) echo "${MACHINE:-x86_64}" ;; esac`,
		"dpkg-query": fmt.Sprint(hasInstaller, " && echo install ok installed"),
		"apt-get":    `for a; do case $a in ./*) cat "$a" ;; esac; done >"${0%/*}/installed"`,
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+body+"\n"), 0o700); err != nil { //nolint:gosec // a program
			t.Fatal(err)
		}
	}
	script, err := exec.CommandContext(t.Context(), "../scripts/standalone-installer").Output()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-s", "--"}, args...)...)
	cmd.Stdin, cmd.Env = strings.NewReader(string(script)), []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "TMPDIR=" + temp, "MACHINE=" + machine}
	out, err := cmd.CombinedOutput()
	if left, _ := os.ReadDir(temp); len(left) > 0 {
		t.Errorf("temporary files remain: %v", left)
	}
	received, _ := os.ReadFile(filepath.Join(bin, "installed"))
	return string(received), string(out), err
}
