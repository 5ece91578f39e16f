"""Loaded scripts outlast a restart; those that were flushed, evicted or only run do not."""

from anel.data.redis_rows import digest_of
from anel.doors.kit.peer_calls import SELF
from anel.doors.resp.scripts import texts as script_texts
from anel.doors.resp.scripts.texts import ScriptTexts
from tests.unit.storage.rows import open_store


def load(scripts, text):
    scripts.keep(SELF, text)
    scripts.save(SELF, digest_of(text))


def test_the_store_holds_exactly_the_loaded_scripts(tmp_path, monkeypatch):
    monkeypatch.setattr(script_texts, "RESP_SCRIPTS_BYTES_MAX", 20)
    store = open_store(tmp_path)
    texts = (b"return 1", b"return 2", b"return 3")

    def after_restart():
        return [text for text in texts if ScriptTexts(store).find(digest_of(text)) == text]

    scripts = ScriptTexts(store)
    load(scripts, texts[0])
    scripts.keep(SELF, texts[1])
    assert after_restart() == [texts[0]]
    load(scripts, texts[2])
    load(scripts, texts[1])  # Evicts the first.
    assert after_restart() == [texts[1], texts[2]]
    ScriptTexts(store).forget(SELF)
    assert after_restart() == []
    store.close()


def test_the_texts_of_eval_evict_only_each_other(monkeypatch):
    monkeypatch.setattr(script_texts, "RESP_SCRIPTS_BYTES_MAX", 20)
    scripts, texts = ScriptTexts(), [b"return %d" % number for number in range(9)]
    for text in texts[:2]:
        load(scripts, text)
    for text in texts[2:]:
        scripts.keep(SELF, text)
    assert [text for text in texts if digest_of(text) in scripts] == texts[:2] + texts[-2:]
