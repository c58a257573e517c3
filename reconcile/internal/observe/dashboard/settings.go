package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// settingRow is a setting with its distinct values, so that 1,000 replicas with one value need one line.
type settingRow struct {
	api.ModuleSetting
	DefaultText string
	Set         []settingValue
}

type settingValue struct{ Value, Nodes string }

func newSettingRow(setting api.ModuleSetting) settingRow {
	nodesByValue := map[string][]string{}
	for node, value := range setting.Values {
		nodesByValue[value] = append(nodesByValue[value], node)
	}
	row := settingRow{ModuleSetting: setting, DefaultText: string(setting.Default)}
	for _, value := range slices.Sorted(maps.Keys(nodesByValue)) {
		row.Set = append(row.Set, settingValue{value, listNodes(nodesByValue[value])})
	}
	return row
}

// secretRow is a declared secret, with the time of its newest value.
type secretRow struct {
	schema.OwnSecret
	Name string
	Made time.Time
}

func settingsPage(r *request) (page, error) {
	header, err := r.loadModule("Settings")
	if err != nil {
		return page{}, err
	}
	config, err := callIfAllowed(r, api.ConfigList, api.ConfigRef{Module: header.Module})
	if err != nil {
		return page{}, err
	}
	rows := make([]settingRow, len(header.Settings))
	for i, setting := range header.Settings {
		rows[i] = newSettingRow(setting)
	}
	policy, err := r.autoPolicy(header)
	if err != nil {
		return page{}, err
	}
	secrets, err := r.secretRows(header)
	return page{template: "settings", Title: "Settings of " + header.Module, Data: struct {
		moduleHeader
		Rows []settingRow
		api.Config
		SecretRows []secretRow
		OnPush     string
	}{header, rows, config, secrets, autoEffects[policy]}}, err
}

func (r *request) secretRows(m moduleHeader) (rows []secretRow, err error) {
	if len(m.Secrets) == 0 {
		return nil, nil
	}
	stored, err := listIfAllowed(r, api.SecretList, api.None{})
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(m.Secrets)) {
		row := secretRow{OwnSecret: m.Secrets[name], Name: name}
		for _, s := range stored.Secrets {
			if s.Module == m.Module && s.Name == name && s.Provider == "" && s.Made.After(row.Made) {
				row.Made = s.Made
			}
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// settingField prefixes the fields of settings, whose names could be those of a plan's hidden fields.
const settingField = "setting-"

func settingsForm(r *request) (*form, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	f := &form{Title: "Change the settings of " + m.Module, Help: "An empty field selects the default.", Back: r.backToTab("Settings")}
	for _, setting := range m.Settings {
		row := newSettingRow(setting)
		each := field{Name: settingField + setting.Name, Label: setting.Name, Value: row.commonValue(), Literal: setting.Type == "string"}
		if strings.Contains(each.Value+row.DefaultText, "\n") { // a browser removes line breaks from a field of one line
			each.Kind = fieldLines
		}
		switch {
		case len(row.Set) > 1:
			each.Help = "The replicas have different values, which an empty field retains"
		case row.DefaultText != "":
			each.Help = "Default: " + row.DefaultText
		}
		each.Help = joinDetails(setting.Description, each.Help)
		if values := allowedValues(setting.Setting); values != nil {
			each.Kind, each.Choices = fieldChoice, append([]choice{{Label: "(default)"}}, choices(values...)...)
		}
		f.Fields = append(f.Fields, each)
	}
	return f, nil
}

func allowedValues(setting schema.Setting) []string {
	if setting.Type == "boolean" {
		return []string{"true", "false"}
	}
	return setting.Enum
}

// commonValue returns the value that the replicas set, or "" if they set none or several.
func (row settingRow) commonValue() string {
	if len(row.Set) == 1 {
		return row.Set[0].Value
	}
	return ""
}

func planSettings(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	place, err := r.currentPlacement(m)
	if err != nil {
		return nil, err
	}
	place.Settings = map[string]string{}
	var changes []planStep
	for _, setting := range m.Settings {
		switch value := r.value(settingField + setting.Name); value {
		case newSettingRow(setting).commonValue():
			continue
		case "":
			place.Unset = append(place.Unset, setting.Name)
		default:
			if _, err := compose.SettingValue(setting.Name, setting.Setting, value); err != nil {
				return nil, invalidField(settingField+setting.Name, "%v", err)
			}
			place.Settings[setting.Name] = value
		}
		changes = append(changes, planStep{Title: "set " + setting.Name, Detail: cmp.Or(place.Settings[setting.Name], "(default)")})
	}
	if len(changes) == 0 {
		return &plan{Title: "Change the settings of " + m.Module, Back: r.backToTab("Settings"), Nothing: "no setting has a new value"}, nil
	}
	p, err := r.planRelease(m, api.ReleaseIn{Module: m.Module, Place: place, KeepBuild: true}, "Deploy")
	if err == nil {
		p.Steps, p.Nothing = append(changes, p.Steps...), ""
	}
	return p, err
}
