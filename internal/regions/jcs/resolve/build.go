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

// keyEvidence is what the configuration and the traffic from Java nodes reveal about the keys of a
// region.
type keyEvidence struct {
	texts   bool   // Java nodes have sent a String as a key
	example string // a non-String key that Java nodes have sent, or ""

	openXchange bool // the region belongs to Open-Xchange, and layout describes its keys
	// layout comes from openxchange.Regions, and was not guessed from traffic
	listed  bool
	layout  openxchange.Region
	forms   []openxchange.Form // versions of the key class seen in any region
	formErr error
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

// localCandidates returns the Open-Xchange keys that the operator's text may stand for on this
// node. It does not contact Java nodes, so a form that no node has sent is included only if this
// node holds the key.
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

// javaCandidates returns the keys to remove on Java nodes in addition to the operator's text
// itself. If no removal can match there, unmatched explains why.
func (r *Region) javaCandidates(ctx context.Context, typed string) (keys []string, unmatched string) {
	e := r.gatherEvidence()
	keys, err := r.buildKeys(ctx, &e, typed)
	// Report a failure to build keys only if the text cannot match as a plain String either.
	switch {
	case err == nil, e.layout.Texts && !cache.IsPrefix(typed):
		return keys, ""
	case e.texts && e.example == "": // the region has an Open-Xchange name, but its keys are Strings
		return nil, ""
	case e.texts && len(e.layout.Keys(typed, allForms)) == 0: // the keys are mixed, and this one can only be a String
		return nil, ""
	case !e.listed && (r.Holds(typed) || len(openxchange.Other.Keys(typed, allForms)) == 0):
		return nil, "" // the samples do not rule out that the region also has String keys
	case cache.IsPrefix(typed):
		return nil, "JCS applies a prefix only to Strings, and the keys of " + r.Name + " are other objects"
	}
	return nil, err.Error()
}

// buildKeys builds the Java key objects that the operator's text stands for, and probes the Java
// nodes if the form of the key class is still unknown. It returns no keys and no error if the
// region seems to use plain Strings.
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
