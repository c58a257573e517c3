package composefile

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/textfile"
)

// Survey summarises a Compose file, for the choice between it and the source beside it.
type Survey struct {
	// Builds means that the file may build the project, or could not be read.
	Builds bool
	// Development means that a built service mounts the whole project, or has a development server's command or settings.
	Development bool
	// MountsSource means that a built service mounts the whole project.
	MountsSource bool
	// OnlyProject means that one service builds the file's directory and has no volume for data, and that the others are
	// development tools, or databases that a mesh provides.
	OnlyProject bool
	// Applications holds the container ports of each image that is not a database or development tool, by the image's short name.
	Applications map[string][]int
}

var (
	toolImage = regexp.MustCompile(`adminer|pgadmin|pgweb|phpmyadmin|mail(hog|pit|dev|catcher)|smtp|minio|localstack|azurite|selenium|meilisearch|` +
		`typesense|kibana|jaeger|zipkin`)
	replaceableService = regexp.MustCompile(`^(postgres|mysql|mariadb|redis|valkey|adminer|pgadmin4?|pgweb|phpmyadmin|mail(hog|pit|dev|catcher))$`)
	namedVolume        = regexp.MustCompile(`[\[ ]\w[\w.-]*:/`)
	cacheVolume        = regexp.MustCompile(`[\w.-]+:\S*(node_modules|bundle|venv|vendor|cache|\.next)\b`)
	sourceMount        = regexp.MustCompile(`[\[ ]\./?:/`)
	ownDirectory       = regexp.MustCompile(`^\./?$|\bcontext:\./?[ \]]`)
	developmentSign    = regexp.MustCompile(`\b(runserver|nodemon|(run|yarn|pnpm) dev|settings\.(dev|local))\b|--reload|ENV[:=]development`)
	targetPort         = regexp.MustCompile(`target:(\d+)|(\d+)\}?(?:/tcp)?$`)
)

// SurveyText reads the text of a Compose file without its variables, which may be missing.
func SurveyText(text []byte) Survey {
	var file struct {
		Include  any
		Services map[string]struct {
			Image                                         string
			Build, Extends, Command, Environment, Volumes any
			Ports                                         []any
		}
	}
	if len(text) > maxExpandedSize || yaml.Unmarshal([]byte(textfile.Decode(text)), &file) != nil || file.Include != nil || file.Services == nil {
		return Survey{Builds: true}
	}
	survey := Survey{Applications: map[string][]int{}}
	var hasData bool
	var builds []string // of the services that a draft would have to replace
	for service, s := range file.Services {
		name := shortImageName(s.Image)
		if !replaceableService.MatchString(shortImageName(cmp.Or(s.Image, service))) {
			builds = append(builds, fmt.Sprint(s.Build))
			hasData = hasData || namedVolume.MatchString(cacheVolume.ReplaceAllString(fmt.Sprint(s.Volumes), ""))
		}
		switch {
		case strings.HasPrefix(s.Image, "sail-"): // Laravel's development environment
		case s.Build != nil, s.Extends != nil:
			survey.Builds = true
			survey.MountsSource = survey.MountsSource || sourceMount.MatchString(fmt.Sprint(s.Volumes))
			survey.Development = survey.Development || survey.MountsSource || developmentSign.MatchString(fmt.Sprintln(s.Command, s.Environment))
		case !mayBeDatabase(s.Image) && !toolImage.MatchString(name):
			ports := survey.Applications[name]
			for _, port := range s.Ports {
				if m := targetPort.FindStringSubmatch(fmt.Sprint(port)); m != nil {
					number, _ := strconv.Atoi(m[1] + m[2])
					ports = append(ports, number)
				}
			}
			survey.Applications[name] = ports
		}
	}
	survey.OnlyProject = len(builds) == 1 && !hasData && ownDirectory.MatchString(builds[0])
	return survey
}
