// Labels for the storage states of a partition.

export const STORAGE_LABELS = {
  whole: 'Full',
  thinned: 'Downsampled',
  bucket: 'Full in object storage',
  thinned_in_bucket: 'Downsampled in object storage',
};
