package compile

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
)

// toolsDirectory is the prefix, within the home directory, for tools that a job installs.
const toolsDirectory = "tools"

// SandboxPlace returns the paths of a job that BuildKit runs. The source is at its run-time path,
// because package managers and bundlers write absolute paths into their output.
func SandboxPlace() Place {
	return Place{
		Src: "/" + AppDirectory, Out: "/mesh/out", Home: "/mesh/home", Tmp: "/mesh/tmp",
		Cache: func(name string) string { return path.Join("/cache", name) },
	}
}

// Dockerfile renders a job planned for [SandboxPlace]. The build context is [Job.Source], and the
// final stage holds the files for [Job.Finish].
func (j *Job) Dockerfile(language, image string, secrets []string) ([]byte, error) {
	at := SandboxPlace()
	lines := []string{
		// Only Go steps use this stage. WORKDIR creates the directory if the image has none.
		"FROM " + image + " AS seed", "USER 0:0", "WORKDIR " + at.Cache(goBuildCache),
		"FROM " + image + " AS build", "USER 0:0", "WORKDIR " + at.Out, "WORKDIR " + at.Tmp, "WORKDIR " + at.Home,
		fmt.Sprintf("ENV HOME=%s TMPDIR=%s PATH=%s/%s/bin:%s:$PATH", at.Home, at.Tmp, at.Home, toolsDirectory, strings.Join(Path(language), ":")),
		"COPY . " + at.Src,
	}
	for _, s := range j.Steps {
		for _, variable := range s.Env {
			name, value, _ := strings.Cut(variable, "=")
			lines = append(lines, "ENV "+name+"="+dockerfileWord(value))
		}
		var args strings.Builder
		encoder := json.NewEncoder(&args)
		encoder.SetEscapeHTML(false) // the build log shows the command
		if err := encoder.Encode(s.Args); err != nil {
			return nil, err
		}
		lines = append(lines, "WORKDIR "+dockerfileWord(s.Directory(at)), "RUN "+strings.Join(runFlags(s, language, secrets), " ")+" "+strings.TrimSpace(args.String()))
	}
	lines = append(lines, "FROM scratch", "ARG PRODUCT="+dockerfileWord(j.Collect), "COPY --from=build ${PRODUCT}/ /")
	if slices.ContainsFunc(lines, func(line string) bool { return strings.ContainsAny(line, "\r\n") }) {
		return nil, fault.Failed(ReasonSource, "remove the line break", "the bundle's path or a package setting of the builder contains a line break")
	}
	return []byte(strings.Join(lines, "\n") + "\n"), nil
}

func runFlags(s Step, language string, secrets []string) []string {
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

// dockerfileWord quotes text so that BuildKit expands nothing in it.
func dockerfileWord(text string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`).Replace(text) + `"`
}
