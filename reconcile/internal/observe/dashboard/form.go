package dashboard

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// form asks for the input of an action.
type form struct {
	Title, Help string
	Back        link
	Tabs        []link // other forms for the same task
	Fields      []field
}

// fieldKind selects a field's control. The default is one line of text.
type fieldKind string

const (
	fieldLines    fieldKind = "lines" // several lines, taken as they are
	fieldNumber   fieldKind = "number"
	fieldChoice   fieldKind = "choice"
	fieldCheckbox fieldKind = "checkbox" // its value is checked or ""
)

const checked = "on"

type field struct {
	Name, Label, Help string
	Kind              fieldKind
	Value             string // the default
	Choices           []choice
	Required          bool
	Literal           bool // spaces around the value are part of it
	Secret            bool // the value is never sent back to the browser
	Pasted            bool // it is a secret file, which the browser retains until the action ends; see pasted.js
	Cleared           bool // it is secret, and had a value
	Folded            bool // it is among the options that most operators skip
	Error             *api.Error
}

type choice struct{ Value, Label string }

func choices(values ...string) []choice {
	all := make([]choice, len(values))
	for i, value := range values {
		all[i] = choice{value, value}
	}
	return all
}

// read returns the values of the form's fields, and the first problem with them.
func (f *form) read(posted url.Values) (input url.Values, err error) {
	input = url.Values{}
	for _, each := range f.Fields {
		value := strings.ReplaceAll(posted.Get(each.Name), "\r\n", "\n") // browsers send every line break as CRLF
		if each.Kind != fieldLines && !each.Secret && !each.Literal {
			value = strings.TrimSpace(value)
		}
		input.Set(each.Name, value)
		if err == nil {
			err = each.check(value)
		}
	}
	return input, err
}

func (f field) check(value string) error {
	_, notNumber := strconv.ParseUint(value, 10, 31)
	switch {
	case value == "" && f.Required:
		return invalidField(f.Name, "this field is required")
	case len(value) > maxParameterBytes && f.Kind != fieldLines:
		return invalidField(f.Name, "the value must have at most %d bytes", maxParameterBytes)
	case f.Kind == fieldNumber && value != "" && notNumber != nil:
		return invalidField(f.Name, "enter a whole number, 0 or more")
	case f.Kind == fieldChoice && !slices.ContainsFunc(f.Choices, func(c choice) bool { return c.Value == value }):
		return invalidField(f.Name, "choose one of the listed values")
	}
	return nil
}

// page fills in the operator's input, except secrets, and puts a refusal beside its field or above the form.
func (f *form) page(r *request, refusal error) page {
	shown := page{template: "form", Title: f.Title}
	var general *api.Error
	if refusal != nil {
		general, shown.status = r.explain(refusal), r.errorPage(refusal).status
	}
	secretsCleared, isMarked := f.fill(r.input, refusal, general)
	if isMarked {
		general = nil
	}
	var folded []field
	isOpen := false
	for _, each := range f.Fields {
		if each.Folded {
			folded, isOpen = append(folded, each), isOpen || each.Error != nil || each.Value+r.input.Get(each.Name) != ""
		}
	}
	shown.Data = struct {
		*form
		URL                  string
		Error                *api.Error
		SecretsCleared, Open bool
		Folded               []field
	}{f, r.http.URL.RequestURI(), general, secretsCleared, isOpen, folded}
	return shown
}

// fill sets the fields to the input, except secrets, and gives explanation to the field that caused refusal.
func (f *form) fill(input url.Values, refusal error, explanation *api.Error) (secretsCleared, isMarked bool) {
	blamed, _ := errors.AsType[*fieldError](refusal)
	for i := range f.Fields {
		each := &f.Fields[i]
		if each.Secret {
			each.Cleared = input.Get(each.Name) != ""
			secretsCleared = secretsCleared || each.Cleared
		} else if input.Has(each.Name) {
			each.Value = input.Get(each.Name)
		}
		if blamed != nil && blamed.field == each.Name {
			each.Error, isMarked = explanation, true
		}
	}
	return secretsCleared, isMarked
}

// fieldError is a refusal that one field caused.
type fieldError struct {
	field string
	err   error
}

func (e *fieldError) Error() string { return e.err.Error() }
func (e *fieldError) Unwrap() error { return e.err }

func invalidField(name, format string, args ...any) error {
	return &fieldError{name, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...)}}
}

// inField attributes err to a field, if other input could avoid it. The API may name another field.
func inField(name string, err error) error {
	if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Reason == api.ReasonInvalidField {
		name = refusal.Subject
	}
	if name != "" && isRefusedInput(err) {
		return &fieldError{name, err}
	}
	return err
}

func isRefusedInput(err error) bool {
	return slices.ContainsFunc([]string{api.CodeInvalidInput, api.CodeInvalidConfig, api.CodeConflict, api.CodeBlocked, api.CodeNotFound},
		func(code string) bool { return api.HasCode(err, code) })
}

// value returns what the operator entered in a field.
func (r *request) value(name string) string { return r.input.Get(name) }

// numberValue returns the value of a number field, or 0 if it is empty.
func (r *request) numberValue(name string) int {
	n, _ := strconv.Atoi(r.value(name)) // [field.check] has accepted it
	return n
}

// listValue splits a field's value at commas and spaces.
func (r *request) listValue(name string) []string {
	return strings.Fields(strings.ReplaceAll(r.value(name), ",", " "))
}
