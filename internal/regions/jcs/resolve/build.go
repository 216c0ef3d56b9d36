// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/regions/jcs/resolve/openxchange"
)

// keyEvidence is what the files and the traffic of Java nodes tell about the keys of a region.
type keyEvidence struct {
	texts   bool   // Java nodes have sent a String as a key
	example string // another key that they have sent

	openXchange bool // the region is one of Open-Xchange, and layout describes it
	listed      bool // the layout is known from the source of Open-Xchange, and not guessed from the traffic
	layout      openxchange.Region
	forms       []openxchange.Form // seen in any region
	formErr     error
}

func (r *Region) gatherEvidence() (e keyEvidence) {
	usesKeyClass := false
	for _, s := range r.Samples() {
		if s.Region == r.Name {
			e.texts, e.example = e.texts || s.Text, cmp.Or(s.Object, e.example, s.Boxed)
		}
		form, ok, err := openxchange.FormOf(s.Object)
		if ok && !slices.Contains(e.forms, form) {
			e.forms = append(e.forms, form)
		}
		e.formErr = cmp.Or(e.formErr, err)
		usesKeyClass = usesKeyClass || (ok && s.Region == r.Name)
	}
	layout, listed := openxchange.Regions[r.Name]
	switch {
	case listed && (r.OpenXchange || len(e.forms) > 0):
		e.openXchange, e.listed, e.layout = true, true, layout
	case usesKeyClass:
		e.openXchange, e.layout = true, openxchange.Other
	}
	return e
}

var allForms = slices.Concat(openxchange.Families...)

// localCandidates returns the keys of Open-Xchange that a typed key may stand for on this node. It asks no Java node,
// so a form that none has sent counts only if memory has the key.
func (r *Region) localCandidates(typed string) []string {
	if !openxchange.MayBeKey(typed) {
		return nil
	}
	e := r.gatherEvidence()
	if !e.openXchange {
		return nil
	}
	return append(r.held(e.layout.Keys(typed, allForms)), e.layout.Keys(typed, e.forms)...)
}

// javaCandidates returns the keys that Java nodes need besides the typed one, or why no removal can match there.
func (r *Region) javaCandidates(ctx context.Context, typed string) (keys []string, unmatched string) {
	e := r.gatherEvidence()
	keys, err := r.buildKeys(ctx, &e, typed)
	switch {
	case err == nil, e.layout.Texts && !cache.IsPrefix(typed):
		return keys, ""
	case e.texts && e.example == "": // the region has a name of Open-Xchange, but Strings as its keys
		return nil, ""
	case e.texts && len(e.layout.Keys(typed, allForms)) == 0: // the keys are mixed, and this one can only be a String
		return nil, ""
	case !e.listed && (r.Holds(typed) || len(openxchange.Other.Keys(typed, allForms)) == 0):
		return nil, "" // the keys that Java has sent do not show that it holds no Strings
	case cache.IsPrefix(typed):
		return nil, "JCS applies a prefix only to Strings, and the keys of " + r.Name + " are other objects"
	}
	return nil, err.Error()
}

func (r *Region) buildKeys(ctx context.Context, e *keyEvidence, typed string) (keys []string, err error) {
	switch {
	case !e.openXchange && (e.example == "" || e.texts):
		return nil, nil
	case !e.openXchange:
		return nil, errors.New("the key is a String, but Java nodes have sent only keys like " + cache.KeyText(e.example))
	case !e.layout.UsesKeyClass():
	case e.formErr != nil:
		return nil, e.formErr
	case len(e.forms) == 0 && len(e.layout.Keys(typed, allForms)) > 0:
		e.forms, err = r.probe(ctx)
	}
	keys = e.layout.Keys(typed, e.forms)
	if err == nil && len(keys) == 0 {
		err = errors.New("a key of Open-Xchange's " + r.Name + " is written as " + e.layout.Usage)
	}
	return keys, err
}

// probe asks the Java nodes which forms of the key class they can read.
func (r *Region) probe(ctx context.Context) ([]openxchange.Form, error) {
	if connected, _ := r.receivers(); connected == 0 {
		return nil, errors.New("no Java node is connected, so the version of Open-Xchange's key class is unknown")
	}
	for _, family := range openxchange.Families {
		readable := true
		for _, j := range r.Java {
			reads, err := j.Reads(ctx, r.Name, family[0].Probe())
			if err != nil {
				return nil, fmt.Errorf("the version of Open-Xchange's key class is unknown: %w", err)
			}
			readable = readable && reads
		}
		if readable {
			return family, nil
		}
	}
	return nil, errors.New("the Java nodes read no known version of Open-Xchange's key class")
}
