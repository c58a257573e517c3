package genesis

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/releasefile"
)

// releaseURLFile is the file in the carried directory in which install.sh records where it downloaded the release.
const releaseURLFile = "release-url"

// withoutGoFile marks a carried directory that omits only Go and its modules. Those are public, so it needs no URL.
const withoutGoFile = "without-go"

var errNoReleaseURL = errors.New("this package omits Go or the optional images, and their URL is not known")

// importFromRelease calls load with the result of findRelease. A restore needs no optional file, so it continues without them.
func (in *installSteps) importFromRelease(load func(images.Release) error) (images.Release, error) {
	release, err := in.findRelease()
	if err == nil {
		err = load(release)
	}
	if err == nil || !in.Restoring {
		return release, err
	}
	release.Defer = true
	if err := load(release); err != nil {
		return release, err
	}
	fmt.Fprintf(in.Out, "      warning: the recovery continues, but Go bundles may not build: %v\n", err)
	return release, nil
}

// findRelease decides where and when the mesh gets the files that the package omits.
//
// A mesh that was installed with all files gets them at once, because it may be air-gapped.
func (in *installSteps) findRelease() (release images.Release, _ error) {
	if !files.Exists(filepath.Join(in.CarriedDirectory(), releaseFile)) {
		return release, nil
	}
	omitted, err := releasefile.Omitted(in.CarriedDirectory())
	if err != nil {
		return release, err
	}
	if len(omitted) == 0 {
		return release, nil
	}
	defers, err := images.DefersDownloads(in.Layout())
	if err != nil {
		return release, err
	}
	isNew := !in.Layout().HandedOver() && !in.Restoring
	mayDefer := !in.Offline && (defers || isNew)
	release.URL, err = in.releaseURL()
	usesPublicGo := errors.Is(err, errNoReleaseURL) && mayDefer && files.Exists(filepath.Join(in.CarriedDirectory(), withoutGoFile))
	if err != nil && !usesPublicGo {
		return release, err
	}
	release.Defer = mayDefer
	return release, nil
}

// releaseURL returns in.ReleaseURL, which it records for later runs, or else the recorded URL.
func (in *installSteps) releaseURL() (string, error) {
	const remedy = "pass --release-url with the directory that has this release's SHA256SUMS, or install the package mesh-genesis-complete"
	file, address := filepath.Join(in.CarriedDirectory(), releaseURLFile), in.ReleaseURL
	if address == "" {
		recorded, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("%w: %s", errNoReleaseURL, remedy)
		}
		if err != nil {
			return "", err
		}
		address = strings.TrimSpace(string(recorded))
	}
	if err := releasefile.CheckURL(address); err != nil {
		return "", fmt.Errorf("%w: %s", err, remedy)
	}
	if in.ReleaseURL != "" {
		_ = fsutil.WriteFile(file, []byte(address+"\n"), 0o644) // if the directory is read-only, the next run asks for the option again
	}
	return address, nil
}
