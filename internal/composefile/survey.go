package composefile

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Survey summarises a Compose file, for the choice between it and the source beside it.
type Survey struct {
	// Builds means that the file may build the project, or could not be read.
	Builds bool
	// Development means that a built service mounts the whole project, or has a development server's command or settings.
	Development bool
	// Applications holds the container ports of each image that is not a database or development tool, by the image's short name.
	Applications map[string][]int
}

var (
	toolImage = regexp.MustCompile(`adminer|pgadmin|pgweb|phpmyadmin|mail(hog|pit|dev|catcher)|smtp|minio|localstack|azurite|selenium|meilisearch|` +
		`typesense|kibana|jaeger|zipkin`)
	developmentSign = regexp.MustCompile(`[\[ ]\./?:/|\b(runserver|nodemon|(run|yarn|pnpm) dev|settings\.(dev|local))\b|--reload|ENV[:=]development`)
	targetPort      = regexp.MustCompile(`target:(\d+)|(\d+)\}?(?:/tcp)?$`)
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
	if len(text) > maxExpandedSize || yaml.Unmarshal(text, &file) != nil || file.Include != nil || file.Services == nil {
		return Survey{Builds: true}
	}
	survey := Survey{Applications: map[string][]int{}}
	for _, s := range file.Services {
		name := shortImageName(s.Image)
		switch {
		case strings.HasPrefix(s.Image, "sail-"): // Laravel's development environment
		case s.Build != nil, s.Extends != nil:
			survey.Builds = true
			survey.Development = survey.Development || developmentSign.MatchString(fmt.Sprintln(s.Command, s.Environment, s.Volumes))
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
	return survey
}
