//go:build platforms

package builder_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// archProgram prints its architecture, or writes it to the file that its argument names.
const archProgram = `package main

import (
	"os"
	"runtime"
)

func main() {
	out := os.Stdout
	if len(os.Args) > 1 {
		out, _ = os.Create(os.Args[1])
	}
	out.WriteString(runtime.GOARCH)
}
`

// The test calls QEMU explicitly, and so does BuildKit when it finds buildkit-qemu-aarch64. Neither needs
// binfmt_misc, which is shared by the whole machine.
func TestARM64BuildRunsUnderEmulation(t *testing.T) {
	const arm64 = "linux/arm64"
	qemu, err := exec.LookPath("qemu-aarch64-static")
	if err != nil {
		t.Fatalf("%v: install qemu-user-static", err)
	}
	r := newTestRig(t, "one", registrytest.Start(t))
	job := projectFiles{"go.mod": "module example.org/app\n\ngo 1.22\n", "main.go": archProgram}.commitAsBuildJob(t, "")
	bundle := r.mustBuild(withTargets(job, "linux/amd64 "+arm64)).Manifest.Artifacts["app"]
	executable := r.readBundleFile(bundle.Variants[arm64].Digest, "app")
	program := archive.Text("app", executable)
	program.Kind = archive.Executable

	t.Run("cross-compiled bundle", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "app")
		noError(t, os.WriteFile(file, []byte(executable), 0o700))
		if out, err := exec.CommandContext(t.Context(), qemu, file).CombinedOutput(); err != nil || string(out) != "arm64" {
			t.Errorf("output = %q, %v, want arm64", out, err)
		}
	})
	t.Run("Dockerfile step", func(t *testing.T) {
		programs := t.TempDir()
		noError(t, os.Symlink(qemu, filepath.Join(programs, "buildkit-qemu-aarch64")))
		r.BuildKit = testenv.StartBuildKit(t, testenv.BuildKitOptions{Programs: programs}).Address
		dockerfile := "FROM " + r.importImage("local.mesh/app:1", []archive.Entry{program}, arm64) + "\n" + `RUN ["/app", "/arch"]`
		result := r.build(withTargets(newImageBuildJob(t, "", dockerfile), arm64))
		if result.Outcome != schema.OutcomeBuilt {
			t.Fatalf("outcome = %s (%+v), want built\n%s", result.Outcome, result.Error, result.Log)
		}
		r.pullPlatform(result, arm64).assertFiles(t, map[string]string{"arch": "arm64"})
	})
}
