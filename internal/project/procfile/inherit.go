package procfile

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/protocol/process"
	"github.com/mesh-control/mesh/schema"
)

// workerStopTimeout is the number of seconds in which a worker can finish its job, as on Heroku.
const workerStopTimeout = 30

// inheritVariables gives r those of main's variables that it does not set itself, and the mounts that their values point into.
func inheritVariables(r *schema.Resource, main schema.Resource) {
	if len(r.EnvFiles) > 0 && !slices.Equal(r.EnvFiles, main.EnvFiles) { // "env" would override its files
		return
	}
	for _, name := range slices.Sorted(maps.Keys(main.Env)) {
		_, isOwn := r.Env[name]
		isOtherPort := name == "PORT" && len(r.Routes)+len(r.Ports) > 0
		if isOwn || isOtherPort {
			continue
		}
		setEnv(r, name, main.Env[name])
		for _, mount := range main.Mounts {
			target := path.Clean(mount.Target)
			if PointsInto(main.Env[name], target) && !r.HasMountAt(target) {
				r.Mounts = append(slices.Clip(r.Mounts), mount)
			}
		}
	}
}

// PointsInto reports whether a value is a path in dir, with or without a scheme such as sqlite://.
func PointsInto(value, dir string) bool {
	if _, rest, hasScheme := strings.Cut(value, ":"); hasScheme {
		value = strings.TrimPrefix(rest, "//")
	}
	return strings.HasPrefix(path.Clean(value)+"/", dir+"/")
}

// markProcess makes hosts treat r as a process, and sets how it stops. language is that of its bundle, or empty.
func markProcess(r *schema.Resource, language string) {
	replacesImageProgram := len(r.Entrypoint) > 0 || buildrules.NeedsBase(language)
	if r.ID == process.MainID && !replacesImageProgram {
		return
	}
	if _, isOwn := r.Env[process.Variable]; !isOwn {
		setEnv(r, process.Variable, r.ID)
	}
	if replacesImageProgram || (len(r.Command) > 0 && process.IsWorker(*r)) {
		r.StopSignal = cmp.Or(r.StopSignal, "SIGTERM") // an image's STOPSIGNAL is for its own server, such as Apache
	}
	if len(r.Routes)+len(r.Ports) == 0 && r.Type == schema.TypeContainer {
		r.StopTimeout = cmp.Or(r.StopTimeout, workerStopTimeout)
	}
}
