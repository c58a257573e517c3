package guards

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/build/goflags"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// runBash runs a script in a directory with a space in its name, which has a copy of the Makefile and the scripts.
func runBash(t *testing.T, script string, wrapper ...string) (string, error) {
	t.Helper()
	args := append([]string{"-u", "MAKEFLAGS"}, wrapper...)
	args = append(args, "bash", "-ec", `mkdir "$0"; cp -R Makefile go.mod scripts "$0"; cd "$0"`+"\n"+script, filepath.Join(t.TempDir(), "a b"))
	out, err := exec.CommandContext(t.Context(), "env", args...).CombinedOutput()
	return string(out), err
}

func TestWrongMachineGetsARemedyBeforeAnyWork(t *testing.T) {
	t.Parallel()
	const machine = `mkdir path
for program in bash make env date dirname sed sort head uname id grep; do ln -s "$(command -v $program)" path; done
fake() { rm -f path/$1; printf '#!/bin/sh\n%s\n' "$2" >path/$1; chmod +x path/$1; }
fake dpkg true; fake apt-get 'echo WORK'
fake_go() { fake go "case \$1 in version) echo go version go$1 linux/amd64;; env) ;; *) echo WORK;; esac"; }
fake_go 1.999
`
	for name, c := range map[string]struct{ change, targets, want string }{
		"no Go":           {"rm path/go", "run test build", "or later from https://go.dev/dl/"},
		"Go outside PATH": {"rm path/go; echo go1.999 >VERSION", "run test build", "export PATH=./bin:"},
		"Debian's Go":     {"fake_go 1.19.8", "run test build lint", "is go1.19.8, which is too old"},
		"macOS":           {"fake uname 'echo Darwin'", "run test test-all test-long", "need Linux, and this is Darwin"},
		"Fedora":          {"rm path/apt-get path/dpkg", "run test test-all", "Debian virtual machine or container"},
	} {
		t.Run(name, func(t *testing.T) {
			for target := range strings.FieldsSeq(c.targets) {
				out, err := runBash(t, machine+c.change+"\nGOROOT=. PATH=$PWD/path make "+target)
				if err == nil || !strings.Contains(out, c.want) || strings.Contains(out, "WORK") {
					t.Errorf("make %s = %q, %v; want only a failure with %q", target, out, err, c.want)
				}
			}
		})
	}
}

func TestPortIsTakenOnlyByAListenerOnItsAddress(t *testing.T) {
	t.Parallel()
	for address, wantTaken := range map[string]bool{"127.0.0.1": true, "0.0.0.0": true, "127.0.0.2": false} {
		t.Run(address, func(t *testing.T) {
			port := testenv.FreePort(t)
			listener, err := net.Listen("tcp", fmt.Sprint(address, ":", port))
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			out, err := runBash(t, fmt.Sprint("scripts/machine 127.0.0.1:", port))
			if (err != nil) != wantTaken || strings.Contains(out, "ss -ltnp") != wantTaken {
				t.Errorf("check = %q, %v; want a refusal: %t", out, err, wantTaken)
			}
		})
	}
}

func TestMissingCapabilityIsNamed(t *testing.T) {
	t.Parallel()
	testenv.RequirePrivileges(t)
	out, err := runBash(t, "scripts/machine containers", "setpriv", "--bounding-set=-net_admin", "--inh-caps=-all")
	if want := "containers need CAP_NET_ADMIN\n"; err == nil || out != want {
		t.Errorf("check = %q, %v; want %q", out, err, want)
	}
}

func TestTestsRunWithoutContainersIfDockerdFails(t *testing.T) {
	t.Parallel()
	const machine = `mkdir path .cache
fake() { printf '#!/bin/sh\n%s\n' "$2" >$1; chmod +x $1; }
fake path/go true; fake scripts/machine true; fake .cache/testrun 'echo "tests use $MESH_TEST_DOCKER"'
fake scripts/engine "[ \$1 = stop ] && exit; $engine"
PATH=$PWD/path:$PATH MESH_TEST_DOCKER= TIER=standard scripts/test`
	for name, c := range map[string]struct{ engine, want string }{
		"starts": {"echo warning >&2; echo /run/engine.sock", "tests use unix:///run/engine.sock\n"},
		"fails": {
			"echo dockerd did not start >&2; exit 1",
			"Tests with containers, mounts or network namespaces will be skipped: dockerd did not start.\ntests use none\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if out, err := runBash(t, machine, "engine="+c.engine); err != nil || out != c.want {
				t.Errorf("scripts/test = %q, %v; want %q", out, err, c.want)
			}
		})
	}
}

func TestScriptsCompileWithTheBuildersFlags(t *testing.T) {
	t.Parallel()
	out, err := runBash(t, `GOFLAGS=; . scripts/goenv; echo "$GOFLAGS"`)
	if want := goflags.TrimPath + " " + goflags.NoDWARF; !strings.Contains(out, want) {
		t.Errorf("GOFLAGS = %q, %v; want it to contain %q", out, err, want)
	}
}

func TestProgressBreaksASilenceAndKeepsAnUnfinishedLine(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), "scripts/progress", "0.2")
	input, _ := cmd.StdinPipe()
	output, _ := cmd.StdoutPipe()
	fmt.Fprint(input, "== compiling\nhalf a ")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait()
	var last string
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if !strings.HasSuffix(lines.Text(), "still compiling") {
			last = lines.Text()
			continue
		}
		fmt.Fprintln(input, "line")
		input.Close()
	}
	if last != "half a line" {
		t.Errorf("last line = %q, want %q", last, "half a line")
	}
}

func TestTrialIsClosedToNeighboursAndCleanUndoesOnlyItsChanges(t *testing.T) {
	t.Parallel()
	runInNamespaces(t, "internal/test/guards/testdata/trial-network.sh")
}

func TestEngineRemovesOnlyTheInterfacesOfDeadContainers(t *testing.T) {
	t.Parallel()
	runInNamespaces(t, "internal/test/guards/testdata/engine-after-kill.sh")
}

func runInNamespaces(t *testing.T, file string) {
	t.Helper()
	testenv.RequirePrivileges(t)
	script, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := runBash(t, string(script), "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
