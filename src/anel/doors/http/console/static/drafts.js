// The statements that were typed on the page "Query", one for each language.
//
// They are in the tab's session storage, so that they survive a reload. Browsers write that to
// disk, so a statement that may hold a password is kept in memory only.

const STORED_AS = "anel-query";
// CQL's roles, and Redis's AUTH, HELLO, MIGRATE, ACL SETUSER and CONFIG SET.
const OF_PASSWORDS = /password|passwd|requirepass|secret|auth2?\b|setuser/i;

const drafts = withStorage((storage) => JSON.parse(storage.getItem(STORED_AS))) ?? { language: null, texts: {} };

export function lastLanguage() {
  return drafts.language;
}

export function draftOf(language) {
  return drafts.texts[language];
}

export function mayHoldPassword(text) {
  return OF_PASSWORDS.test(text);
}

export function keepDraft(language, text) {
  drafts.language = language;
  drafts.texts[language] = text;
  const texts = Object.fromEntries(Object.entries(drafts.texts).filter(([, each]) => !mayHoldPassword(each)));
  forgetStoredDrafts(); // If the new ones do not fit, older ones must not stand in for them.
  withStorage((storage) => storage.setItem(STORED_AS, JSON.stringify({ language, texts })));
}

export function forgetStoredDrafts() {
  withStorage((storage) => storage.removeItem(STORED_AS));
}

// The storage may be full, or blocked by the browser's settings. The drafts then last until a reload.
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}
