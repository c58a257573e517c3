package carried

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// NodeReference is the name of the official Node.js image, without a tag. [Node] assembles a local substitute
// for that image and tags it with the Node.js major version.
const NodeReference = "docker.io/library/node"

// Node assembles an image from the `node` in PATH, with npm and a shell for npm scripts.
func Node(ctx context.Context, cache string) (Image, error) {
	out, err := commandOutput(ctx, "node", "-p", "process.execPath + ' ' + process.versions.node")
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for Node.js: %w; install it with: apt-get install nodejs npm", err)
	}
	program, version, _ := strings.Cut(strings.TrimSpace(out), " ")
	major, _, _ := strings.Cut(version, ".")
	reference := NodeReference + ":" + major
	npm, err := findNPM(program)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	npmManifest, err := os.ReadFile(filepath.Join(npm, "package.json"))
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	key, err := System{}.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	shell, err := System{}.findBusybox()
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	return cachedImage(cache, "node", key+program+version+string(npmManifest), reference, func(dir string) error {
		t := System{}.newMinimalRootFS()
		if err := t.addNodeGypTools(ctx, program); err != nil {
			return err
		}
		if err := t.addBusybox(ctx, shell); err != nil {
			return err
		}
		t.addFile("usr/local/bin/node", program, 0o755)
		if err := t.addSharedLibraries(ctx, []string{program}); err != nil {
			return err
		}
		if err := t.copyLocalDir(npm, "usr/local/lib/node_modules/npm", func(name string) bool {
			return name == "docs" || name == "man" || name == ".npmrc"
		}); err != nil {
			return err
		}
		t.addLink("usr/local/bin/npm", "../lib/node_modules/npm/bin/npm-cli.js")
		t.addLink("usr/local/bin/npx", "../lib/node_modules/npm/bin/npx-cli.js")
		if err := t.addCACertificates(); err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{
			Env: []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}, Cmd: []string{"node"},
		})
	})
}

// addNodeGypTools adds what node-gyp needs to compile native add-ons, if the machine has Node's headers.
func (t imageFiles) addNodeGypTools(ctx context.Context, node string) error {
	headers := filepath.Join(filepath.Dir(node), "../include/node")
	if !isDirectory(headers) {
		return nil
	}
	otherSystems := func(name string) bool {
		return filepath.Dir(name) == "openssl/archs" && !strings.HasPrefix(filepath.Base(name), "linux-")
	}
	if err := t.copyLocalDir(headers, "usr/local/include/node", otherSystems); err != nil {
		return err
	}
	return t.addDebianPackages(ctx, "g++", "make", "python3")
}

// findNPM returns npm's directory in the official Node distribution or in Debian's package.
func findNPM(node string) (string, error) {
	for _, dir := range []string{filepath.Join(filepath.Dir(node), "../lib/node_modules/npm"), "/usr/share/nodejs/npm"} {
		if _, err := os.Stat(filepath.Join(dir, "bin/npm-cli.js")); err == nil {
			return filepath.EvalSymlinks(dir)
		}
	}
	return "", errors.New("npm is not installed; apt-get install npm")
}
