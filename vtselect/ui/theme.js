// Sets the chosen theme before anything is painted, so that a dark page does not flash. A classic script, as modules run too late.
try {
  const theme = localStorage.getItem('vt.theme');
  if (theme === 'light' || theme === 'dark') document.documentElement.dataset.theme = theme;
} catch {
  // Without storage, the system theme applies.
}
