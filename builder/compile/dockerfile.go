package compile

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// toolsDirectory is the npm prefix, under the home directory, in which pnpm or Yarn is installed.
const toolsDirectory = "tools"

// SandboxPlace returns the directories for compiling a bundle in BuildKit. The source is placed where the
// application will later run, because package managers and bundlers write absolute paths into their output.
func SandboxPlace() Place {
	return Place{
		Src: "/" + AppDirectory, Out: "/mesh/out", Home: "/mesh/home", Tmp: "/mesh/tmp",
		Cache: func(name string) string { return path.Join("/cache", name) },
	}
}

// Dockerfile returns a Dockerfile that runs the job's steps. The steps must use the directories that
// [SandboxPlace] returns. Build the Dockerfile with [Job.Source] as the context, then pass the files of the
// final stage to [Job.Finish].
func (j *Job) Dockerfile(language, image string, secrets []string) ([]byte, error) {
	at := SandboxPlace()
	lines := []string{
		// The "seed" stage supplies the initial content of Go's build cache mount. WORKDIR creates the cache
		// directory if the image has none.
		"FROM " + image + " AS seed", "USER 0:0", "WORKDIR " + at.Cache(goBuildCache),
		"FROM " + image + " AS " + installStage, "USER 0:0", "WORKDIR " + at.Out, "WORKDIR " + at.Tmp, "WORKDIR " + at.Home,
		fmt.Sprintf("ENV HOME=%s TMPDIR=%s PATH=%s/%s/bin:%s:$PATH", at.Home, at.Tmp, at.Home, toolsDirectory, strings.Join(Path(language), ":")),
	}
	if len(j.Install.Inputs) > 0 {
		lines = append(lines, "COPY --parents "+buildrules.JSONWords(append(slices.Clone(j.Install.Inputs), at.Src+"/")))
	}
	dir := at.Home
	addSteps := func(steps []Step) {
		for _, s := range steps {
			for _, variable := range s.Env {
				name, value, _ := strings.Cut(variable, "=")
				lines = append(lines, "ENV "+name+"="+quoteForDockerfile(value))
			}
			if dir != s.Directory(at) { // each WORKDIR costs a layer
				dir = s.Directory(at)
				lines = append(lines, "WORKDIR "+quoteForDockerfile(dir))
			}
			lines = append(lines, "RUN "+strings.Join(dockerfileRunFlags(s, language, secrets), " ")+" "+buildrules.JSONWords(s.Args))
		}
	}
	addSteps(j.Steps[:j.Install.Steps])
	lines = append(lines, buildStageLine, "COPY . "+at.Src)
	addSteps(j.Steps[j.Install.Steps:])
	lines = append(lines, "FROM scratch", "ARG PRODUCT="+quoteForDockerfile(j.Collect), "COPY --from=build ${PRODUCT}/ /")
	if slices.ContainsFunc(lines, func(line string) bool { return strings.ContainsAny(line, "\r\n") }) {
		return nil, fault.Failed(ReasonSource, "remove the line break",
			"the bundle's path, one of its args or one of the builder's package download settings contains a line break")
	}
	return []byte(strings.Join(lines, "\n") + "\n"), nil
}

func dockerfileRunFlags(s Step, language string, secrets []string) []string {
	at := SandboxPlace()
	var flags []string
	if !s.Network {
		flags = append(flags, "--network=none")
	}
	for _, cache := range Caches(language) {
		mount := "--mount=type=cache,target=" + at.Cache(cache)
		if language == Go && cache == goBuildCache { // start with the image's precompiled standard library
			mount += ",from=seed,source=" + at.Cache(cache)
		}
		flags = append(flags, mount)
	}
	for _, name := range s.Private {
		flags = append(flags, "--mount=type=secret,id="+name+",env="+name)
	}
	if !s.Secrets {
		return flags
	}
	for _, name := range secrets {
		target := "env=" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(name))
		if name == "netrc" || name == "npmrc" {
			target = "target=" + at.Home + "/." + name
		}
		flags = append(flags, "--mount=type=secret,required=true,id="+name+","+target)
	}
	return flags
}

// quoteForDockerfile quotes text so that BuildKit expands nothing in it.
func quoteForDockerfile(text string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`).Replace(text) + `"`
}
