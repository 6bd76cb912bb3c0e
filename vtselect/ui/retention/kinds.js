// What the ways are called in which a day is kept.

export const KINDS = {
  whole: 'Full',
  thinned: 'Downsampled',
  bucket: 'Full in object storage',
  thinned_in_bucket: 'Downsampled in object storage',
};
