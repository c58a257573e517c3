package genesis

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/genesis/internal/layout"
)

func TestOnlyAMeshFromTheSmallPackageDefersDownloads(t *testing.T) {
	t.Parallel()
	const address = "https://example.org/v1"
	for name, c := range map[string]struct {
		in                            Installer
		running, wasSmall, wantsDefer bool
		withoutGo                     bool
		failure                       string
	}{
		"installation":                {in: Installer{ReleaseURL: address}, wantsDefer: true},
		"offline installation":        {in: Installer{ReleaseURL: address, Offline: true}},
		"upgrade of a small mesh":     {in: Installer{ReleaseURL: address}, running: true, wasSmall: true, wantsDefer: true},
		"upgrade of a complete mesh":  {in: Installer{ReleaseURL: address}, running: true},
		"restore of a small mesh":     {in: Installer{ReleaseURL: address, steps: restoringSteps}, wasSmall: true, wantsDefer: true},
		"restore of a complete mesh":  {in: Installer{ReleaseURL: address, steps: restoringSteps}},
		"restore without a URL":       {in: Installer{steps: restoringSteps}, failure: "pass --release-url"},
		"no URL":                      {failure: "pass --release-url"},
		"no URL, and only Go omitted": {withoutGo: true, wantsDefer: true},
		"offline without Go":          {in: Installer{Offline: true}, withoutGo: true, failure: "mesh-genesis-complete"},
		"a complete mesh without Go":  {running: true, withoutGo: true, failure: "mesh-genesis-complete"},
		"URL with a token":            {in: Installer{ReleaseURL: "https://token@example.org"}, failure: "without a login"},
		"directory":                   {in: Installer{ReleaseURL: "/media/usb"}, failure: "mesh-genesis-complete"},
	} {
		in := c.in.configureSteps()
		in.Dir = t.TempDir()
		l := in.Layout()
		err := errors.Join(fsutil.WriteJSON(l.Path("carried", releaseFile), 1), fsutil.WriteJSON(l.Path("carried", "layer.link"), nil),
			fsutil.WriteJSON(l.Path(layout.ImageRecordFile), map[string]bool{"deferred": c.wasSmall}))
		if c.withoutGo {
			err = errors.Join(err, fsutil.WriteJSON(l.Path("carried", withoutGoFile), 1))
		}
		if c.running {
			err = errors.Join(err, fsutil.WriteJSON(l.HandOverFile(), nil))
		}
		if err != nil {
			t.Fatal(err)
		}
		got, err := in.findRelease()
		if got.Defer != c.wantsDefer || (err != nil) != (c.failure != "") || !strings.Contains(fmt.Sprint(err), c.failure) {
			t.Errorf("%s: release = %+v, error = %v; want Defer = %v and the failure %q", name, got, err, c.wantsDefer, c.failure)
		}
		in.ReleaseURL = ""
		if again, _ := in.findRelease(); again != got {
			t.Errorf("%s: without the option, release = %+v, want %+v", name, again, got)
		}
		in.Out = io.Discard
		_, err = in.importFromRelease(func(release images.Release) error {
			if release.Defer {
				return nil
			}
			return errors.New("the release is unreachable")
		})
		if want := in.Restoring || c.wantsDefer; (err == nil) != want {
			t.Errorf("%s: with an unreachable release, error = %v; want success: %v", name, err, want)
		}
	}
}
