package carried

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// RustReference is the name of the official Rust image, without a tag. [Rust] assembles a local substitute
// under this name, tagged with a version such as 1.63.
const RustReference = "docker.io/library/rust"

// unneededForRust matches files that the Rust image omits: the parts of gcc that linking does not use, the
// WebAssembly linker, and the sanitizer runtimes, which stable Rust cannot use.
var unneededForRust = regexp.MustCompile(`^(include|plugin|cc1.*|lto1|g\+\+-mapper-server|bin/wasm-component-ld)$|san\.(a|so)$`)

// Rust assembles an image from the `rustc` in PATH, with the C compiler driver, binutils and libc for linking.
func Rust(ctx context.Context, cache string) (Image, error) {
	if _, err := exec.LookPath("rustc"); err != nil {
		return Image{}, errors.New("assemble image for Rust: rustc is not installed; install it with: apt-get install cargo libc6-dev")
	}
	out, err := commandOutput(ctx, "rustc", "--print", "sysroot")
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for Rust: %w", err)
	}
	sysroot := strings.TrimSpace(out)
	if out, err = commandOutput(ctx, filepath.Join(sysroot, "bin/rustc"), "--version"); err != nil {
		return Image{}, fmt.Errorf("assemble image for Rust: %w", err)
	}
	version := strings.TrimPrefix(strings.TrimSpace(out), "rustc ")
	reference := RustReference + ":" + majorMinor(version)
	key, err := System{}.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	return cachedImage(cache, "rust", key+sysroot+version, reference, func(dir string) error {
		t := System{}.newMinimalRootFS()
		programs, err := t.addRustToolchain(ctx, sysroot)
		if err != nil {
			return err
		}
		linking, err := t.addLinker(ctx)
		if err != nil {
			return err
		}
		if err := t.addSharedLibraries(ctx, append(programs, linking...)); err != nil {
			return err
		}
		if sysroot != "/usr" && sysroot != "/usr/local" { // drop duplicates: the image already has the sysroot's libraries in /usr/local/lib
			maps.DeleteFunc(t.entries, func(name string, _ entry) bool { return strings.HasPrefix(name, cleanPath(sysroot)+"/") })
		}
		if err := t.addCACertificates(); err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{
			Env: []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}, Cmd: []string{"cargo"},
		})
	})
}

// addRustToolchain copies cargo, rustc and the standard library into the image from sysroot, this machine's
// Rust installation. It returns the paths of the copied programs on this machine.
func (t imageFiles) addRustToolchain(ctx context.Context, sysroot string) ([]string, error) {
	prefix := "usr/local"
	if sysroot == "/usr" {
		prefix = "usr" // Debian's Rust loads its libraries from the system directories
	}
	var programs []string
	for _, name := range []string{"cargo", "rustc"} {
		program := filepath.Join(sysroot, "bin", name)
		t.addFile(prefix+"/bin/"+name, program, 0o755)
		programs = append(programs, program)
	}
	if sysroot != "/usr" {
		libraries, err := filepath.Glob(filepath.Join(sysroot, "lib", "*.so*"))
		if err != nil {
			return nil, err
		}
		for _, library := range libraries {
			t.addFile(prefix+"/lib/"+filepath.Base(library), library, 0o644)
		}
	}
	out, err := commandOutput(ctx, programs[1], "-vV")
	if err != nil {
		return nil, err
	}
	_, target, _ := strings.Cut(out, "host: ")
	target, _, _ = strings.Cut(target, "\n")
	standard := "lib/rustlib/" + target // the standard library and, in newer releases, a linker
	return programs, t.copyLocalDir(filepath.Join(sysroot, standard), prefix+"/"+standard, unneededForRust.MatchString)
}

// addLinker adds the files that cc needs for linking, without the C compiler itself.
func (t imageFiles) addLinker(ctx context.Context) ([]string, error) {
	out, err := commandOutput(ctx, "cc", "-print-libgcc-file-name")
	if err != nil {
		return nil, fmt.Errorf("locate libgcc: %w; install it with: apt-get install gcc libc6-dev", err)
	}
	programs, err := t.addLocalDir(filepath.Dir(strings.TrimSpace(out)), unneededForRust.MatchString)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"cc", "gcc", "ld", "ar", "as"} {
		program, err := exec.LookPath(name)
		if err != nil {
			return nil, fmt.Errorf("%s is not installed; apt-get install gcc", name)
		}
		t.addFile("usr/bin/"+name, program, 0o755)
		programs = append(programs, program)
	}
	// Include libc6, because the linker scripts and links in libc6-dev refer to its files.
	files, err := commandOutput(ctx, "dpkg", "-L", "libc6-dev", "libc6")
	if err != nil {
		return nil, fmt.Errorf("list the C library's files: %w; apt-get install libc6-dev", err)
	}
	for file := range strings.FieldsSeq(files) {
		library := strings.HasPrefix(file, "/usr/lib/") || strings.HasPrefix(file, "/lib/")
		if library && path.Ext(file) != ".conf" && !strings.Contains(file, "/gconv/") && !isDirectory(file) {
			if err := t.addLocalFile(file); err != nil {
				return nil, err
			}
		}
	}
	return programs, nil
}
