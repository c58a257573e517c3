package genesis

import (
	"errors"
	"io"
	"reflect"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
)

// restoringSteps is the state of an [Installer] during a restore.
var restoringSteps = installSteps{Restoring: true}

func (in *Installer) layout() layout.Layout { return layout.Layout{Dir: in.Dir} }

func TestCommandResolvesTheInstallersOptionsEvenIfItFails(t *testing.T) {
	t.Parallel()
	in := stoppedInstallation(t)
	got := &Installer{Dir: in.Dir + "/."}
	failure := errors.New("failure")
	err := got.run(func(s *installSteps) error { return errors.Join(s.ResolveDir(), s.Load(), failure) })
	if !errors.Is(err, failure) {
		t.Errorf("err = %v, want %v", err, failure)
	}
	want := installation.Options{Dir: in.Dir, Mesh: "gen", Node: "g1", Address: "127.0.0.2", Engine: noengine.Name, Foundation: FoundationProcesses}
	if options := got.configureSteps().Options; !reflect.DeepEqual(options, want) {
		t.Errorf("options = %+v, want %+v", options, want)
	}
}

func TestEachOptionOfTheInstallerReachesItsSteps(t *testing.T) {
	t.Parallel()
	in := &Installer{
		Dir: "dir", Mesh: "mesh", Node: "node", Address: "address", Engine: "engine", Source: "source", Programs: "programs", Carried: "carried",
		Port: 1, Out: io.Discard, Foundation: "foundation", External: ExternalOptions{S3: "s3"}, Marks: true, Offline: true,
		PublicAddress: "public", PrivateRange: "range", Domain: "domain", Toolchains: []string{"node"}, ReleaseURL: "url",
		UpgradeAll: true, UpgradePlugins: []string{"racks"},
	}
	steps := reflect.ValueOf(in.configureSteps()).Elem()
	for field, want := range reflect.ValueOf(in).Elem().Fields() {
		if !field.IsExported() {
			continue
		}
		if want.IsZero() {
			t.Errorf("this test does not set %s", field.Name)
		}
		if got := steps.FieldByName(field.Name); !got.IsValid() || !reflect.DeepEqual(got.Interface(), want.Interface()) {
			t.Errorf("%s = %v, want %v", field.Name, got, want)
		}
	}
}
