package builder_test

import (
	"context"
	"crypto/rand"
	"os/exec"
	"strings"
)

// docker runs the CLI against the rig's engine, and returns its output.
func (r *testRig) docker(args ...string) string {
	r.t.Helper()
	out, err := exec.Command("docker", append([]string{"--host", r.address}, args...)...).CombinedOutput()
	if err != nil {
		r.t.Fatalf("docker %q: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// loadImageForTest returns the tag under which the engine has an image of the mesh's registry, until the test ends.
func (r *testRig) loadImageForTest(image string) string {
	r.t.Helper()
	tag := r.Engine.Tag(strings.ToLower(rand.Text()))
	r.loadImage(image, tag)
	r.t.Cleanup(func() { noError(r.t, r.Engine.Remove(context.Background(), tag)) })
	return tag
}

// startContainer takes the arguments of `docker run`, and returns the ID of a container that is removed after the test.
func (r *testRig) startContainer(args ...string) string {
	r.t.Helper()
	id := r.docker(append([]string{"run", "--detach"}, args...)...)
	r.t.Cleanup(func() { r.docker("rm", "--force", id) })
	return id
}

func (r *testRig) containerAddress(id string) string {
	r.t.Helper()
	address := r.docker("inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", id)
	if address == "" {
		r.t.Fatalf("the container has exited:\n%s", r.docker("logs", id))
	}
	return address
}
