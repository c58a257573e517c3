package carried

import (
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"os/exec"
	"path"
	"runtime"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// BusyboxReference is the name of the public BusyBox image. [Busybox] assembles a local substitute for it.
const BusyboxReference = "docker.io/library/busybox:1.35"

// Busybox assembles a BusyBox image from Debian's busybox-static package.
func (s System) Busybox(ctx context.Context, cache string) (Image, error) {
	program, err := s.findBusybox()
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", BusyboxReference, err)
	}
	key, err := s.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", BusyboxReference, err)
	}
	return cachedImage(cache, "busybox", key, BusyboxReference, func(dir string) error {
		t := s.newMinimalRootFS()
		if err := t.addBusybox(ctx, program); err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{
			Env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, Cmd: []string{"sh"},
		})
	})
}

// findBusybox returns the local path of the system's statically linked busybox.
func (s System) findBusybox() (string, error) {
	if s.Root != "" {
		return s.localPath("/bin/busybox"), nil
	}
	const advice = "apt-get install busybox-static"
	program, err := exec.LookPath("busybox")
	if err != nil {
		return "", errors.New("busybox is not installed; " + advice)
	}
	file, err := elf.Open(program)
	if err != nil {
		return "", fmt.Errorf("read executable %s: %w", program, err)
	}
	defer file.Close()
	for _, section := range file.Progs {
		if section.Type == elf.PT_INTERP {
			return "", fmt.Errorf("%s is not statically linked; %s", program, advice)
		}
	}
	return program, nil
}

// addShell adds the system's busybox to the image, to provide sh and basic commands.
func (t imageFiles) addShell(ctx context.Context) error {
	program, err := t.system.findBusybox()
	if err != nil {
		return err
	}
	return t.addBusybox(ctx, program)
}

// addBusybox adds the busybox executable to the image, with a symbolic link for each of its commands.
func (t imageFiles) addBusybox(ctx context.Context, busyboxPath string) error {
	lister := busyboxPath
	if t.system.arch() != runtime.GOARCH {
		lister = "busybox" // this machine's has nearly the same commands, even in another Debian release
	}
	list, err := commandOutput(ctx, lister, "--list")
	if err != nil {
		return err
	}
	t.addFile("usr/bin/busybox", busyboxPath, 0o755)
	for tool := range strings.FieldsSeq(list) {
		at := path.Join("usr/bin", tool)
		if _, taken := t.entries[at]; !taken {
			t.addLink(at, "busybox")
		}
	}
	return nil
}
