package dashboard

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func buildsPage(r *request) (page, error) {
	window, err := r.window()
	if err != nil {
		return page{}, err
	}
	out, err := call(r, api.BuildList, api.BuildListIn{Module: r.Query("q"), Offset: window.Offset, Limit: window.Limit})
	return page{template: "builds", Title: "Builds", Data: struct {
		api.BuildListOut
		Pager pager
	}{out, r.openPager(window, len(out.Builds), out.More)}}, err
}

func buildPage(r *request) (page, error) {
	shown, err := call(r, api.BuildShow, api.BuildShowIn{ID: r.http.PathValue("build")})
	if err != nil {
		return page{}, err
	}
	build := shown.Build
	var phase schema.Phase
	if !build.Started.IsZero() && build.Ended.IsZero() {
		if shown.Log, phase, err = r.readBuildProgress(build.ID); err != nil {
			return page{}, err
		}
	}
	access, err := r.accessTo(build.Module)
	return page{template: "build", Title: "Build of " + cmp.Or(build.Module, build.Path, describeSource(build.Repository)), Data: struct {
		api.BuildShowOut
		Phase      schema.Phase // of a running build
		Deployable bool
	}{shown, phase, build.Module != "" && build.Digest != "" && access.Allows(api.ReleaseStart.Action)}}, err
}

// progressTimeout ends the wait for a build that has reported nothing to this controller.
const progressTimeout = time.Second

// readBuildProgress returns the last lines and the current phase of a running build.
func (r *request) readBuildProgress(id string) (log string, phase schema.Phase, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, progressTimeout)
	defer cancel()
	out, err := api.BuildWatch.Do(ctx, r, api.BuildWatchIn{IDs: []string{id}})
	if err != nil && ctx.Err() == nil {
		return "", "", err
	}
	var lines []string
	for _, progress := range out.Progress {
		if phase = cmp.Or(progress.Phase, phase); progress.Line != "" {
			lines = append(lines, progress.Line)
		}
	}
	return strings.Join(lines[max(0, len(lines)-maxLogLines):], "\n"), phase, nil
}
