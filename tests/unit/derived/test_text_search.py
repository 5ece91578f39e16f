"""Whatever matches a pattern is found by each of the pattern's probes."""

from hypothesis import given
from hypothesis import strategies as st

from anel.data.clustering import decode_bytes
from anel.derived.text_search import ANALYZERS, Analyzer, Pattern, like_pattern

TEXTS = st.text("aAé,\0", max_size=7).map(str.encode)
OPTIONS = [
    {},
    {"analyzer_class": ANALYZERS + "NonTokenizingAnalyzer", "case_sensitive": "false"},
    {"analyzer_class": ANALYZERS + "DelimiterAnalyzer"},
]


@given(
    st.tuples(TEXTS, TEXTS, TEXTS),
    st.sampled_from(OPTIONS),
    st.sampled_from(["PREFIX", "CONTAINS"]),
)
def test_no_probe_misses_a_match(parts, options, mode) -> None:
    analyzer = Analyzer({**options, "mode": mode})
    value = b"".join(parts)
    terms = [decode_bytes(term, 0)[0] for term in analyzer.terms(value)]
    patterns = map(Pattern, (*parts, value), ("prefix", "contains", "suffix", "exact"))
    for pattern in filter(analyzer.supports, patterns):
        if (pattern.text or pattern.kind == "exact") and analyzer.matcher(pattern)(value):
            for probe, is_prefix in analyzer.probes(pattern):
                assert any(
                    term.startswith(probe) if is_prefix else term == probe for term in terms
                )


def test_only_a_percent_sign_at_either_end_is_a_wildcard() -> None:
    assert like_pattern(b"%a%_b") == Pattern(b"a%_b", "suffix")
    assert like_pattern(b"%%%") == Pattern(b"%", "contains")
