package composefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// docker runs Docker commands against the test engine. Everything that it creates is named after docker.name.
type docker struct {
	t             *testing.T
	address, name string
}

func newDocker(t *testing.T, name string) docker { return docker{t, testenv.Engine(t), name} }

func (d docker) runIn(dir string, words ...string) string {
	d.t.Helper()
	var stderr bytes.Buffer
	command := exec.Command(words[0], words[1:]...)
	command.Dir, command.Stderr = dir, &stderr
	// Use Docker's classic builder, so that the test does not need the buildx plugin.
	command.Env = append(command.Environ(), "DOCKER_HOST="+d.address, "DOCKER_BUILDKIT=0")
	out, err := command.Output()
	if err != nil {
		d.t.Fatalf("%s: %v\n%s%s", command, err, out, &stderr)
	}
	return string(out)
}

func (d docker) run(args ...string) string {
	d.t.Helper()
	return d.runIn("", append([]string{"docker"}, args...)...)
}

// importBusyBox creates an image from this machine's static BusyBox, and returns its name.
func (d docker) importBusyBox() string {
	dir, image := d.t.TempDir(), d.name+"-base:1"
	d.runIn(dir, "sh", "-ec", `umask 022; mkdir bin etc; cp /bin/busybox bin
		for applet in $(bin/busybox --list | grep -xE 'sh|cat|chown|env|grep|hostname|httpd|id|ls|mkdir|sleep|sort|stat|test|touch|wget'); do
			ln -s busybox bin/$applet
		done
		tar -c bin etc | docker import --change "LABEL test=$0" --change 'ENV PATH=/bin' --change 'CMD ["sleep", "600"]' - $0`, image)
	d.t.Cleanup(func() {
		images := strings.Fields(d.run("images", "-q", "--filter", "label=test="+image))
		for _, id := range appendUnique(nil, images...) { // ignore errors: a parent image may already have been removed along with its child
			_ = exec.Command("docker", "-H", d.address, "rmi", "--force", id).Run()
		}
	})
	return image
}

func (d docker) expectLogs(id, want string) {
	d.t.Helper()
	var got []byte
	testenv.Eventually(d.t, testenv.Timeout, "the output of "+id, func() bool {
		got, _ = exec.Command("docker", "-H", d.address, "logs", id).CombinedOutput()
		return string(got) == want
	}, func() string { return fmt.Sprintf("got:\n%swant:\n%s", got, want) })
}

// containerSnapshot holds the container properties that must be the same under Docker Compose and Mesh.
type containerSnapshot struct {
	Config struct {
		Env, Cmd         []string
		User, WorkingDir string
	}
	HostConfig struct {
		Init, ReadonlyRootfs bool
		ShmSize              int64
		ExtraHosts, GroupAdd []string          `json:",omitempty"`
		Tmpfs, Sysctls       map[string]string `json:",omitempty"`
	}
	Mounts  []observedMount
	Aliases []string
}

type observedMount struct {
	Type, Destination string
	RW                bool
}

// inspectContainer returns a container's Compose service name, if any, and the properties to compare.
func (d docker) inspectContainer(id string) (string, containerSnapshot) {
	var o containerSnapshot
	var identity struct {
		ID, Name        string
		Config          struct{ Labels map[string]string }
		NetworkSettings struct {
			Networks map[string]struct{ Aliases []string }
		}
	}
	text := []byte(d.run("container", "inspect", "--format", "{{json .}}", id))
	must(d.t, errors.Join(json.Unmarshal(text, &o), json.Unmarshal(text, &identity)))
	o.Aliases = []string{identity.Name[1:]}
	for _, network := range identity.NetworkSettings.Networks {
		o.Aliases = appendUnique(o.Aliases, network.Aliases...)
	}
	o.Aliases = slices.DeleteFunc(o.Aliases, func(alias string) bool {
		generated := strings.Contains(alias, d.name) && !strings.HasPrefix(alias, "named-")
		return generated || alias == identity.ID[:12]
	})
	slices.Sort(o.Aliases)
	// Ignore the Swarm scheduling hint that Compose v1 adds to a recreated container's environment.
	o.Config.Env = slices.DeleteFunc(o.Config.Env, func(v string) bool { return strings.HasPrefix(v, "affinity:container=") })
	slices.Sort(o.Config.Env)
	slices.SortFunc(o.Mounts, func(a, b observedMount) int { return strings.Compare(a.Destination, b.Destination) })
	return identity.Config.Labels["com.docker.compose.service"], o
}
