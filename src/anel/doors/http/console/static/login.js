// The login page. A browser never sends the part of an address that names the console's page,
// but it keeps that part of a form's address across the redirect (RFC 9110, 10.2.2).

const form = document.querySelector("form");
form.addEventListener("submit", () => (form.action = `/login${location.hash}`));
